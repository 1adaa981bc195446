"""The inventory: its fields and defaults with one file for each topic, its parser, its checks, and a writer."""
