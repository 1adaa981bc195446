"""What a step of rolling work does, beyond its verb and its member. It is approved with the plan."""

from dataclasses import dataclass

from quorate.digest_fields import Added
from quorate.node.firewall.api_drain import ApiDrain
from quorate.node.flags.flag_edit import SettingsEdit
from quorate.node.join.kubeadm_settings import JoinSettings
from quorate.node.join.member_join import JoiningEtcd
from quorate.node.programs.etcd_release import EtcdRelease
from quorate.node.tls.authority_files import AuthorityPlaces
from quorate.node.tls.other_etcd import OtherEtcd


@dataclass(frozen=True, slots=True)
class FormerAddress:
    """Where a member is before it gets the addresses of the inventory."""

    member: str
    peer_urls: tuple[str, ...] = ()
    client_url: str = ""  # "" if it already answers at the new one


@dataclass(frozen=True, slots=True)
class StepDetail:
    """Each step has only the fields that it needs."""

    serving: tuple[str, ...] = ()  # the voters that have to serve before the step
    member_id: str = ""  # that is removed or updated
    joiner: JoiningEtcd | None = None
    restarts: tuple[str, ...] = ()  # roles of the processes on the member's node, in this order
    edit: SettingsEdit | None = None  # of the first of them
    moved: FormerAddress | None = None
    release: EtcdRelease | None = None
    authority: AuthorityPlaces | None = None
    urls: tuple[str, ...] = ()  # of members: to dial, or to record for kubeadm
    drains: Added[tuple[ApiDrain, ...]] = ()  # API servers that use other members during the step
    join: Added[JoinSettings | None] = None  # of a node that kubeadm joins
    # Differences between a new node and the present ones that a person has accepted.
    accepted: Added[tuple[str, ...]] = ()
    other_etcds: Added[tuple[OtherEtcd, ...]] = ()  # on all nodes; each restarts after the member beside it
