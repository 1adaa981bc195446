"""Generates the tables of commands, fields, metrics and exit codes in docs/reference from the code."""
