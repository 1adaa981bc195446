"""Programs that make parts of the manual: `make docs`, `tables` and `screens`."""
