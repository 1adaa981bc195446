"""The checks of `quorate doctor`."""
