"""Firewall rules that keep clients, peers, API servers or removed nodes away from a member."""
