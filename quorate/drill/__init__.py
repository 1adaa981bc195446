"""The targets, checks and verdict of a drill."""
