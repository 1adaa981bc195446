"""The runbooks `undelete` and `revert`, and `extract`: what is brought back, in which way, and what is not back."""
