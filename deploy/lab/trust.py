"""The authorities and keys that the machines of one lab share."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

    from deploy.lab.pki import Authority, Pair
    from deploy.lab.ssh import SshKey


@dataclass(frozen=True, slots=True)
class Trust:
    """The authorities and keys of one lab."""

    etcd: Authority
    kubernetes: Authority
    front_proxy: Authority
    service_accounts: Pair
    operator: SshKey
    etcd_pairs: Mapping[str, Pair] = field(default_factory=dict)  # those of an installer, by the stem of their files
