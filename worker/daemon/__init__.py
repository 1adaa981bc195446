"""What `quorate up` runs, beginning in `main.py`."""
