"""The command `quorate init --from` that makes the spares of a lab the new site of its cluster."""

from typing import TYPE_CHECKING

from deploy.lab.s3 import REGION
from quorate.common.ssh_signatures import format_fingerprint
from worker.service.setup.keys import read_signing_key

if TYPE_CHECKING:
    from pathlib import Path

    from deploy.lab.lab import Lab

NEW = "new"  # the name of the cluster at the new site


def build_init_arguments(lab: Lab, *, age_key: Path, config: Path) -> list[str]:
    """Build the arguments of `quorate`. The command reads the keys of the store from its environment."""
    first, *others = lab.spares
    options = {
        "--from": lab.name,
        "--cluster": NEW,
        "--store": f"s3://{lab.s3.bucket}/quorate",
        "--s3-endpoint": lab.s3.endpoint,
        "--s3-region": REGION,
        "--age-key": age_key,
        "--trust": format_fingerprint(read_signing_key(lab.folder / "state")),
        "--identity": lab.folder / "ssh/id_ed25519",
        "--known-hosts": lab.folder / "ssh/known_hosts",
        "--out": config,
    }
    return [
        "init",
        f"{lab.spec.account}@{first.address}",
        *(f"{name}={value}" for name, value in options.items()),
        *(f"--host={each.address}" for each in others),
    ]
