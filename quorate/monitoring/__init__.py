"""Metrics, the messages for webhooks, which failures are one incident, and which records may be removed."""
