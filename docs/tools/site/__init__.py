"""The site that `make docs` builds from the manual."""
