"""The rules of an undelete: what is missing, in which order it is created, and which rights that needs."""
