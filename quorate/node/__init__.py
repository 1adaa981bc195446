"""The commands that read and change a node. `probe_script.py` reads a node in one round trip."""
