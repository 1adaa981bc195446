"""The embedded Temporal server, the client for operations, and the wiring of ports with their adapters."""
