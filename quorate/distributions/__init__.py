"""The checks of K3s and RKE2 at the start of a server: its settings, its token, and the keys in its data."""
