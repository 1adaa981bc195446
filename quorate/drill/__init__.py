"""The runbooks `drill` and `prove`: scenarios, faults, targets, checks and the verdict."""
