"""Every rule and every format, as values and pure functions. It opens no connection or file, and reads no clock."""
