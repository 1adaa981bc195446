"""Turn values into text for people, with one file for each screen or subject."""
