"""Renew the certificates of a node, and replace their authority."""
