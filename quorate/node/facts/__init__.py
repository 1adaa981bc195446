"""What Quorate reads from a node: its processes, their flags, and their files. `probe.py` joins them."""
