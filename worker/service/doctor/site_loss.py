"""The check that says whether a cluster would survive the loss of all its machines."""

from collections.abc import Iterator
from contextlib import suppress

from activities.cluster.bundle_reader import open_bundle
from activities.cluster.queries import ask_all
from quorate.advice import NO_ADVICE, Advice, advise
from quorate.backup import site_loss
from quorate.backup.bundle import UNLISTED_API_SERVERS
from quorate.backup.catalogue import Manifest, find_newest_backup
from quorate.cluster.state import ClusterState
from quorate.distributions.server_token import parse_token_password
from quorate.errors import Corrupt, QuorateError
from quorate.inventory.models import Cluster
from quorate.inventory.writer import format_scalar
from quorate.kubernetes.kubeconfig import find_server_url
from quorate.node.programs.restore_tool import advise_fetch, describe_missing_tool, find_restore_tool
from quorate.ports import SecretResolver
from quorate.remote.command import Command, build_node
from quorate.runbooks.restore import build_snapshot_ref
from quorate.site.endpoint import find_endpoint, find_old_endpoint, parse_endpoint_address
from quorate.site.server_files import list_bundled_tokens
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, InventoryLine, build_warning
from worker.service.doctor.protection import build_backup_lines

CHECK_ID = "site-loss"
EVENT = "the loss of all its machines"


def check_site_loss(name: str, cluster: Cluster, survey: ClusterState) -> DoctorCheck:
    """Judge the inventory first, then the files of the newest backup."""

    def warn_of_loss(reason: str, advice: Advice, lines: tuple[InventoryLine, ...] = ()) -> DoctorCheck:
        return build_warning(CHECK_ID, name, f"this cluster would NOT survive {EVENT}: {reason}", advice, lines)

    def warn_of_doubt(reason: str) -> DoctorCheck:
        message = f"it is unknown whether this cluster would survive {EVENT}: {reason}"
        return build_warning(CHECK_ID, name, message, advise("page", CHECK_ID))

    if gap := find_inventory_gap(name, cluster, survey):
        return warn_of_loss(*gap)
    if survey.store_error:
        return warn_of_doubt("the store cannot be read")
    if (newest := find_newest_backup(survey.counting, ())) is None:
        return warn_of_loss("the store has no backup that counts", advise("backup", name))
    damage = f"the bundle of {newest.id} is missing or damaged" if newest.id in survey.backups.damaged_bundles else ""
    if reason := damage or site_loss.explain_missing_keys(cluster, newest):
        advice = advise("backup", name, comment="if the warning stays", then=advise("page", CHECK_ID))
        return warn_of_loss(reason, advice)
    if keyless := site_loss.list_keyless_authorities(cluster, newest):
        return warn_of_doubt(f"the bundle of {newest.id} has no key beside {', '.join(keyless)}")
    return describe_survival(name, cluster, survey, newest)


def find_inventory_gap(
    name: str, cluster: Cluster, survey: ClusterState
) -> tuple[str, Advice, tuple[InventoryLine, ...]] | None:
    """Return why the inventory keeps needed files out of every backup, with the remedy."""
    if reason := site_loss.explain_left_out_keys(cluster):
        lines = list_bundle_lines(name, cluster)
        return reason, NO_ADVICE if lines else advise("page", "encryption"), lines
    if site_loss.is_ca_key_choice_open(cluster, survey.manifests):
        reason = "backup.bundle.ca_keys is not set, and earlier bundles lack the keys of the certificate authorities"
        return reason, NO_ADVICE, list_bundle_lines(name, cluster)
    return (UNLISTED_API_SERVERS, advise("page", CHECK_ID), ()) if cluster.has_unlisted_api_servers else None


def check_site_endpoint(secrets: SecretResolver, name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    """Note an endpoint that is tied to its network. kubeadm writes it into the kubeconfig that Quorate has."""
    if not (cluster.kubernetes and cluster.control_plane):
        return
    with suppress(QuorateError):  # another check reports the kubeconfig
        url = find_endpoint(cluster, [find_server_url(secrets.resolve(cluster.kubernetes.kubeconfig))])
        yield from note_endpoint_address(name, url)


def note_endpoint_address(name: str, url: str) -> Iterator[DoctorCheck]:
    if address := parse_endpoint_address(url):
        message = f"the endpoint {address} is an IP address: a restore into another network needs --endpoint"
        yield DoctorCheck(CHECK_ID, name, True, message, is_note=True)


def describe_survival(name: str, cluster: Cluster, survey: ClusterState, newest: Manifest) -> DoctorCheck:
    """Describe a backup that has the keys, and what new machines need beside it."""
    condition = "the store and a key of `backup.identities` survive" if newest.encryption else "the store survives"
    contents = f"{newest.id} has the data and {site_loss.name_needed_files(cluster)}"
    if cluster.etcd.authority:
        contents += ". New machines also need the key of `etcd.authority`"
    distribution = cluster.own_distribution
    is_by_hand = distribution is not None and not distribution.has_site_restore
    if names := ", ".join(each.name for each in cluster.api_servers):
        contents += f". You copy the files of {names} from the bundle by hand"
    elif newest.keys.get("/registry/") and not (cluster.control_plane or distribution):
        contents += ". The inventory names no API server, so you need a copy of its keys from elsewhere"
    if distribution and is_by_hand:
        contents += f". Quorate does not restore {distribution.title} onto new machines, so that is work by hand"
    elif distribution and (problem := find_missing_tool(cluster, survey)):
        message = f"after {EVENT}, this cluster would come back only if the new ones have etcdutl: {problem}"
        return build_warning(CHECK_ID, name, message, advise_fetch(name))
    message = f"this cluster would survive {EVENT} if {condition}: {contents}"
    return DoctorCheck(CHECK_ID, name, True, message, is_note=is_by_hand)


def find_missing_tool(cluster: Cluster, survey: ClusterState) -> str:
    """Say why new servers would get no restore tool, which no distribution ships; "" if a backup stores one."""
    for node in (each for each in survey.reachable.values() if each.architecture):
        tool = find_restore_tool(cluster.etcd, node)
        if not tool.version:
            return describe_missing_tool(cluster.etcd, node)
        if tool.stored and tool.stored.is_local:
            return f"only {tool.stored.key} on this machine has it, and the store does not"
    return ""


def check_server_bundle(wiring: Wiring, name: str, cluster: Cluster, survey: ClusterState) -> Iterator[DoctorCheck]:
    """Warn if a server uses another token than the newest backup has, and note the endpoint in its settings."""
    newest = find_newest_backup(survey.counting, ())
    if not (cluster.has_server_token and newest) or site_loss.explain_missing_keys(cluster, newest):
        return
    read_token = Command(("cat", "--", site_loss.get_token_path(cluster)), is_secret=True)

    def read_password(member: str) -> str:
        node = build_node(name, cluster, cluster.member(member, name))
        return parse_token_password(b"".join(wiring.hosts.read(node, read_token)).decode(errors="replace").strip())

    assert newest.bundle
    unknown = f"it is unknown whether the token was rotated after {newest.id}"
    store, snapshot = wiring.settings.get_store(name), build_snapshot_ref(newest, cluster.backup.identities)
    try:
        contents = open_bundle(wiring.joined_stores.at(store), wiring.cipher, newest.bundle, snapshot)
    except Corrupt as error:
        yield build_warning(CHECK_ID, name, f"{unknown}: {error}", advise("snapshots verify", newest.id))
        return
    except QuorateError as error:
        yield DoctorCheck(CHECK_ID, name, True, f"{unknown}: {error}", is_note=True)
        return
    if cluster.own_distribution and cluster.own_distribution.has_site_restore:
        yield from note_endpoint_address(name, find_old_endpoint(contents))
    bundled_passwords = {parse_token_password(each) for each in list_bundled_tokens(contents)}
    passwords = ask_all(survey.reachable, read_password)
    if rotated := sorted(
        member for member, each in passwords.items() if isinstance(each, str) and each not in bundled_passwords
    ):
        message = (
            f"the token of {', '.join(rotated)} is newer than that of {newest.id}: after {EVENT}, no write since its "
            "rotation could be restored, and the old token would be valid again"
        )
        yield build_warning(CHECK_ID, name, message, advise("backup", name))
    elif unread := [each.name for each in cluster.members if not isinstance(passwords.get(each.name), str)]:
        yield DoctorCheck(CHECK_ID, name, True, f"{unknown}: it cannot be read on {', '.join(unread)}", is_note=True)


def list_bundle_lines(name: str, cluster: Cluster) -> tuple[InventoryLine, ...]:
    """List the line that puts the keys into the bundle; none if only encryption is missing."""
    bundle, needs_keys = cluster.backup.bundle, site_loss.needs_ca_keys(cluster)
    if bundle is None and not needs_keys:
        return build_backup_lines(name, "bundle: on")
    if not needs_keys or not cluster.backup.recipients or (bundle and bundle.ca_keys):
        return ()
    paths = f", paths: {format_scalar(bundle.paths)}" if bundle and bundle.paths else ""
    risk = "# With ca_keys, whoever can decrypt a backup can issue certificates for this cluster."
    decline = ("# To decline, write false instead.",) if bundle and bundle.ca_keys is None else ()
    return build_backup_lines(name, risk, *decline, f"bundle: {{ca_keys: true{paths}}}")
