"""SSH (paramiko): commands, connections, keys, and the configuration of the user."""
