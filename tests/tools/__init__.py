"""Programs that measure and try Quorate on labs: `make bench`, `soak`, `year` and `robustness`."""
