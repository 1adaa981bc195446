"""Backups in a store: manifests, marks, bundles, the kit, the choice of a member, retention and trust."""
