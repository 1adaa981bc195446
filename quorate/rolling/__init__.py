"""The runbooks that work on one member after another, such as `upgrade` and `scale`, and their gates."""
