"""The health of clusters, asked now or as the daemon knows it. `overview.py` gives every command its advice."""
