"""The restore of a backup onto other machines, after the loss of a site."""
