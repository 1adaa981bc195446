"""The TLS settings with which Python's ssl trusts the same authorities as etcd's own clients."""

import ssl


def build_etcd_context(authorities: str | None) -> ssl.SSLContext:
    """Trust each of these authorities by itself, also an intermediate one or one without extensions."""
    context = ssl.create_default_context(cadata=authorities)
    context.verify_flags = (context.verify_flags | ssl.VERIFY_X509_PARTIAL_CHAIN) & ~ssl.VERIFY_X509_STRICT
    return context
