"""Decide at which URLs Quorate reaches a cluster without SSH, and draft its inventory."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from quorate.cluster.discovery.backup_settings import (
    RESTORE_WITHIN_ENTRY,
    Protection,
    build_backup_entries,
    build_trust_entries,
)
from quorate.cluster.discovery.inventory_draft import (
    APPROVAL_ENTRY,
    ENVIRONMENT_ENTRY,
    OBJECTIVES_ENTRY,
    InventoryDraft,
    build_inventory_entries,
)
from quorate.common.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, EtcdTarget, ListedMember
from quorate.inventory.fields import split_url
from quorate.inventory.same_cluster import is_loopback
from quorate.inventory.writer import InventoryEntry, build_entry
from quorate.node.facts.effective_flags import V2_FLAG, serves_v2_api

SHARED_NAME = "any-member"


@dataclass(frozen=True, slots=True)
class AddressedMember:
    name: str
    peer_urls: tuple[str, ...]  # none if any member may answer at the URL
    url: str
    answer: EtcdStatus | NoAnswer


@dataclass(frozen=True, slots=True)
class AddressedCluster:
    members: tuple[AddressedMember, ...]
    unaddressed: tuple[str, ...] = ()  # the members without a URL of their own; if there are any, all share one
    v2_note: str = ""

    def list_notes(self) -> Iterator[str]:
        yield "Without SSH, Quorate does no work on the nodes, and you restore by hand: `quorate page without-ssh`."
        if self.unaddressed:
            yield (
                f"This machine has no address of its own for {', '.join(self.unaddressed)}, so Quorate uses "
                f"{self.members[0].url} for the whole cluster. It does not notice the loss of one member, and it "
                "refuses `maintain`. If each member has an address, remove this cluster from the inventory, and "
                "give `init` all addresses, with commas between them."
            )
        if self.v2_note:
            yield self.v2_note


def list_advertised_urls(status: EtcdStatus, named_url: str) -> list[str]:
    """List the URLs that may lead to one member. The login is not sent with less protection, or to this machine."""
    counts = Counter(url.rstrip("/") for row in status.members for url in set(row.client_urls))
    scheme, is_local = named_url.partition(":")[0], is_loopback(split_url(named_url)[0])
    return [
        url
        for url, count in counts.items()
        if count == 1 and url.startswith(f"{scheme}:") and (is_local or not is_loopback(split_url(url)[0]))
    ]


def assign_urls(
    named: Mapping[str, EtcdStatus],
    advertised: Mapping[str, EtcdStatus | NoAnswer],
    urls_by_member: Mapping[str, str],
    *,
    has_v2_keys: bool | NoAnswer,
) -> AddressedCluster:
    """Give each member a URL at which it has answered with its own id.

    A named URL may be that of a load balancer, so the advertised one comes first, unless there is only one member.
    """
    first_url, first = next(iter(named.items()))
    rows = sorted((row for row in first.members if row.name), key=lambda row: row.name)
    answers: dict[str, EtcdStatus | NoAnswer] = {**named, **advertised}
    usable_urls = list_advertised_urls(first, first_url)
    own_urls = {row: [url for url in usable_urls if is_advertised(row, url)] for row in rows}

    def is_own_answer(row: ListedMember, url: str) -> bool:
        answer = answers[url]
        return isinstance(answer, EtcdStatus) and (answer.cluster_id, answer.member_id) == (first.cluster_id, row.id)

    # If this machine reaches one member as it is advertised, another one that is silent there is only down.
    is_in_network = any(is_own_answer(row, url) for row in rows for url in own_urls[row])

    def choose_url(row: ListedMember) -> str:
        candidates = (*named, *own_urls[row]) if len(rows) == 1 else (*own_urls[row], *named)
        answering = (url for url in candidates if is_own_answer(row, url))
        silent = (url for url in own_urls[row] if is_in_network and isinstance(answers[url], NoAnswer))
        return urls_by_member.get(row.name) or next(answering, "") or next(silent, "")

    urls, v2_note = {row: choose_url(row) for row in rows}, describe_v2_keys(first.version, has_keys=has_v2_keys)
    if unaddressed := tuple(row.name for row in rows if not urls[row]):
        return AddressedCluster((AddressedMember(SHARED_NAME, (), first_url, first),), unaddressed, v2_note)
    members = (AddressedMember(row.name, row.peer_urls, url, answers[url]) for row, url in urls.items())
    return AddressedCluster(tuple(members), v2_note=v2_note)


def is_advertised(row: ListedMember, url: str) -> bool:
    return url in (each.rstrip("/") for each in row.client_urls)


def describe_v2_keys(version: str, *, has_keys: bool | NoAnswer) -> str:
    if has_keys is False or not serves_v2_api({V2_FLAG: "true"}, version):
        return ""
    fact = "etcd has keys of the v2 API" if has_keys is True else "It is unknown whether etcd has keys of the v2 API"
    return f"{fact}. Such keys are in no backup: `quorate page v2-keys`."


def draft_addressed_inventory(
    found: AddressedCluster,
    access: EtcdTarget,
    protection: Protection,
    *,
    name: str,
    inventory_id: str,
    state_dir: str,
) -> InventoryDraft:
    tls = {field: value for field in ("ca", "cert", "key") if (value := getattr(access, field))}
    auth = {"user": access.user, "password": access.password} if access.user else {}
    members = tuple(
        (
            InventoryEntry("name", each.name),
            *((InventoryEntry("peer_urls", each.peer_urls),) if each.peer_urls else ()),
            InventoryEntry("client_urls", (each.url,)),
        )
        for each in found.members
    )
    source = "One address for all members." if found.unaddressed else "Read from etcd's member list."
    settings = (
        ENVIRONMENT_ENTRY,
        build_entry("etcd", {section: values for section, values in (("tls", tls), ("auth", auth)) if values}),
        InventoryEntry("members", items=members, source=source),
        InventoryEntry(
            "backup", fields=tuple(each for each in build_backup_entries(protection) if each != RESTORE_WITHIN_ENTRY)
        ),
        *build_trust_entries(protection),
        OBJECTIVES_ENTRY,
        APPROVAL_ENTRY,
    )
    cluster = InventoryEntry(name, fields=settings)
    entries = build_inventory_entries(cluster, inventory_id=inventory_id, state_dir=state_dir, protection=protection)
    silent = (each for each in found.members if isinstance(each.answer, NoAnswer))
    return InventoryDraft(
        entries, silences=tuple(f"{each.name}: etcd does not answer: {each.answer}" for each in silent)
    )
