"""One file for each runbook: its steps, its plan, and the value `PROCEDURE` that its row names."""
