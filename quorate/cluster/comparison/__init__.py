"""Compare what works before and after an operation that changes nodes."""
