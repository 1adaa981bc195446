"""The table of runbooks. Each has one row, and its steps and its planner are in the folder of its subject."""
