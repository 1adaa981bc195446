"""The runbooks `backup`, `verify` and `prune`. They stand above `engine/`, which reads the formats of `backup/`."""
