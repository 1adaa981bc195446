"""Survey clusters, make plans, read the catalogue of a store, and run `defrag`."""
