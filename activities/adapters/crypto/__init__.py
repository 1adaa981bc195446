"""Encryption, signatures and certificates."""
