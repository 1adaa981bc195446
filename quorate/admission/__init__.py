"""What the daemon accepts: requests for operations, and edits of its inventory."""
