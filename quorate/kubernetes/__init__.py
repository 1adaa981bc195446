"""Kubeconfigs, stored Kubernetes objects, and how an object is prepared to be created again."""
