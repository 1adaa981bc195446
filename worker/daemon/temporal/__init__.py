"""The daemon's side of Temporal: the server, the namespace, the workers and the schedules."""
