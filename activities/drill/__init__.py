"""Cause faults, and run the probe and the sandbox."""
