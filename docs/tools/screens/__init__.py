"""The screens in the documents, made from a real run: `make screens`."""
