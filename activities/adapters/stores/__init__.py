"""The kinds of stores: S3, Azure Blob Storage, and a directory."""
