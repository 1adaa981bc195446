"""The steps of work on one member after another."""
