"""Text that others wrote: its encoding, YAML within limits, and characters that must not be shown as they are."""
