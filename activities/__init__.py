"""The work on nodes, members and stores. It reaches them through the ports in `quorate/ports.py`."""
