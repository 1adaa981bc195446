"""The daemon's rules for accepting requests for operations, and edits of its inventory."""
