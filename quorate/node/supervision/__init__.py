"""Stop, bar, start and restart a process, whether systemd, the kubelet or a distribution runs it."""
