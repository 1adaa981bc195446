"""S3, Azure and a directory. Only this folder and `quorate/inventory/stores.py` know the kind of a store."""
