"""The actions and queries that only the console uses."""
