"""What the daemon accepts and starts: requests for operations, scheduled runs, and edits of its inventory."""
