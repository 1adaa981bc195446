"""S3, Azure and a directory. Beside this folder, only the inventory and its draft know the kind of a store."""
