"""The health of clusters, asked now or as the daemon knows it. `next_command.py` gives every command its advice."""
