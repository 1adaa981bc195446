"""The public JSON: the type `Answer`, and the answers that are converted from the values of several modules."""
