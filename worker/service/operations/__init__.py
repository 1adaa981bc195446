"""Request, plan, start, follow, approve and steer operations."""
