"""Follow the writes of a cluster, store them as segments, and fold them into snapshots."""
