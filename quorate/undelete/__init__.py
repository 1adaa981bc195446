"""The rules of an undelete: which objects it creates, whether it may write records, and what is not back."""
