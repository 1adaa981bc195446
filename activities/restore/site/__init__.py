"""Survey new machines, and run the steps that only a restore onto them has."""
