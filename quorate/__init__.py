"""The rules and the formats, as values and pure functions. It opens no connection or file, and reads no clock."""
