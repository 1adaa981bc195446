"""The pages of the console. Each module lists its `ROUTES`."""
