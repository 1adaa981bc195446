"""The gates of a restore and of a member replacement, each node's part, and the disk space."""
