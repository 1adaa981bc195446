"""The server, the workers and the schedules. Add a new workflow or class of activities to `registry.py`."""
