"""The plan of a restore onto new machines: their inventory entry, addresses, files, certificates and gates."""
