"""What works before and after an operation that changes nodes, and what is worse afterwards."""
