"""The gates of work on one member after another, and the limits for slow disks and networks."""
