"""A fleet of simulated clusters on loopback, for a real daemon. docs/performance.md says what it leaves out."""
