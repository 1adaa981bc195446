"""The public JSON: the objects of `-o json`, built from the values that the services return."""
