"""Survey and discover clusters, read the catalogue of a store, and run `defrag`."""
