"""One file or folder for each library or protocol. Only the wiring imports them."""
