"""Work on one member after another while the cluster serves: what was seen for it, and its gates."""
