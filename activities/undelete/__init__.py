"""Bring deleted objects back, as records in etcd or through the API, and write former versions."""
