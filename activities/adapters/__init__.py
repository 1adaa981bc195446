"""One file or folder for each library or protocol. Only `worker/` imports them."""
