"""What a browser may do, and what only the console reads."""
