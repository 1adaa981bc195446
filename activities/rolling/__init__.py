"""The survey and the steps of work on one member after another."""
