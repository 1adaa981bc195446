"""Parse and format text: encodings, YAML, control characters, times, sizes, and the strings in records."""
