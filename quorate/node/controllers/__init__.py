"""Keep the controllers of Kubernetes stopped, and tell which leases they take."""
