"""A fleet of simulated clusters on loopback, for a real daemon. docs/reference/performance.md has its limits."""
