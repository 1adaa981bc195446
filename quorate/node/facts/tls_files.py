"""The certificates and authorities in the settings of etcd, whether flags, variables or a file name them."""

from collections.abc import Mapping

from quorate.node.facts.probe import UnitState

CLIENT_SIDE, PEER_SIDE = "client", "peer"
CERTIFICATE_SETTINGS = ("cert-file", "client-cert-file", "trusted-ca-file")


def get_tls_setting(flags: Mapping[str, str], name: str, side: str = CLIENT_SIDE) -> str:
    """Return a setting of the client or peer port, from its flag or its section of the configuration file."""
    flag = f"peer-{name}" if side == PEER_SIDE else name
    return flags.get(flag) or flags.get(f"{side}-transport-security.{name}", "")


def list_certificate_files(unit: UnitState) -> tuple[str, ...]:
    """List the files with certificates and authorities of an etcd, by their paths on the node."""
    flags = unit.host_flags
    paths = (get_tls_setting(flags, name, side) for side in (CLIENT_SIDE, PEER_SIDE) for name in CERTIFICATE_SETTINGS)
    return tuple(dict.fromkeys(path for path in paths if path.startswith("/")))


def list_self_signed_files(unit: UnitState, data_dir: str) -> tuple[str, ...]:
    """List the certificates that etcd makes for `auto-tls`. It makes a missing one anew, and renews none."""
    return tuple(
        f"{data_dir}/fixtures/{side}/cert.pem"
        for side in (CLIENT_SIDE, PEER_SIDE)
        if get_tls_setting(unit.flags, "auto-tls", side).lower() in {"true", "t", "1"}
        and not get_tls_setting(unit.flags, "cert-file", side)
    )


def is_self_signed_file(path: str) -> bool:
    return path.endswith((f"/fixtures/{CLIENT_SIDE}/cert.pem", f"/fixtures/{PEER_SIDE}/cert.pem"))
