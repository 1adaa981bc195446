"""The facts about a node: its processes, their flags, and their files. `probe.py` joins them."""
