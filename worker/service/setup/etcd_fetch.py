"""Fetch the release of etcd that a cluster runs, check it, and keep its programs for a restore."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from activities.adapters.http import DOWNLOAD_BYTES_MAX, download_file
from activities.adapters.local.release_files import unpack_programs
from activities.backup.program_upload import ImageProgramUpload, RestoreToolUpload
from activities.cluster.survey import get_running_version
from activities.engine.deadlines import ignore_progress
from activities.path_checks import is_regular_file, path_exists
from activities.user_files import read_user_file
from quorate.backup.programs import ImageProgram, NodeTool
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Corrupt, QuorateError, Unreachable
from quorate.etcd.published_release import PublishedArchive, ReleaseSource
from quorate.node.programs.etcd_release import parse_etcd_version
from quorate.node.programs.restore_tool import IMAGE_ETCD, RestoreTool, check_release_tool
from quorate.ports import ObjectStore
from quorate.remote.command import Node, Ticket, build_node
from worker.runtime.proxies import find_proxy
from worker.runtime.wiring import Wiring
from worker.service.answer import Answer, ErrorAnswer
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome
from worker.service.setup.files import map_file_errors

OFFLINE_ADVICE = advise("page", "restore-tool", comment="says how to use a mirror or a file")


class FetchedRelease(Answer, heading="quorate fetch-etcd"):
    operation: str
    cluster: str
    archives: list[dict[str, str]]
    """Each archive with its `source`, `sha256` and `architecture`."""
    programs: str
    """The directory that has received the programs, if any."""
    findings: list[str]
    """Each place that has not received them, with the reason."""
    error: ErrorAnswer | None = None


def survey_tools(wiring: Wiring, cluster: str) -> ClusterState:
    """Survey the cluster. The blank machines of a lost site get their version from the lost cluster's backups."""
    settings, store = wiring.settings.get_cluster(cluster), wiring.settings.get_store(cluster)
    settings.require_nodes(cluster, "fetch-etcd")
    seen = wiring.surveyor.survey(cluster, settings, store)
    if (lost := settings.backup.restore_from) and not get_running_version(seen):
        return wiring.surveyor.survey(lost, settings, store)
    return seen


def fetch_release(
    wiring: Wiring,
    cluster: str,
    source: ReleaseSource,
    *,
    actor: str,
    answer: FetchedRelease,
    report: Callable[[str], None],
    seen: ClusterState | None = None,
) -> None:
    """Fetch an archive for each architecture of the nodes, in this process. Fill in and record the answer."""
    settings, seen = wiring.settings.get_cluster(cluster), seen or survey_tools(wiring, cluster)
    nodes = {
        seen.reachable[each.name].architecture: build_node(cluster, settings, each)
        for each in settings.members
        if each.name in seen.reachable
    }
    version = wiring.surveyor.read_etcd_version(cluster, settings, seen)
    if not nodes or not (version := version or parse_etcd_version(Path(source.location).name)):
        hint = "for the new machines of a lost site, set `backup.restore_from`"
        unknown = f"no node and no backup tells the version of etcd; {hint}" if nodes else "no node answers"
        raise Unreachable(f"{unknown}; nothing was fetched", next=advise("doctor", cluster))
    ticket = Ticket(make_operation_id("fetch"), 1, 1, "fetch", actor)
    answer.update(operation=ticket.operation, cluster=cluster, archives=[], findings=[])
    with record_outcome(wiring, ticket.operation, "fetched", answer), TemporaryDirectory() as directory:
        fetch = ReleaseFetch(wiring, source, ticket, answer)
        for architecture, node in nodes.items():
            archive, copy = PublishedArchive(version, architecture), Path(directory) / architecture
            report(f"fetching {archive.find_location(source)}")
            fetch.copy_archive(archive, copy)
            fetch.keep_programs(archive, str(copy), node)


@dataclass(frozen=True, slots=True)
class ReleaseFetch:
    wiring: Wiring
    source: ReleaseSource
    ticket: Ticket
    answer: FetchedRelease

    def copy_archive(self, archive: PublishedArchive, copy: Path) -> None:
        """Copy the archive, also a local one, so that it cannot change after its checksum was compared."""
        location = archive.find_location(self.source)
        try:
            wanted = [each.lower() for each in self.source.checksums] or [read_published_checksum(archive)]
            content = read_url(location) if "://" in location else read_user_file(Path(location), DOWNLOAD_BYTES_MAX)
        except Unreachable as error:
            raise Unreachable(str(error), next=OFFLINE_ADVICE) from error
        except OSError as error:
            raise BadInput(f"--etcd-release {location}: {error.strerror}; name etcd's archive") from error
        with map_file_errors(copy):
            copy.write_bytes(content)
        if (sha256 := self.wiring.releases.hash_archive(str(copy))) not in wanted:
            raise Corrupt(f"{location} has the SHA-256 {sha256}, not {' or '.join(wanted)}; it was not used")
        self.answer.archives.append({"source": location, "sha256": sha256, "architecture": archive.architecture})

    def keep_programs(self, archive: PublishedArchive, copy: str, node: Node) -> None:
        """Try the restore tool on a node, and keep it and etcd. In an incident, `etcd.programs` alone is enough."""
        wiring, location, releases = self.wiring, archive.find_location(self.source), self.wiring.releases
        program = releases.find_program(copy, RestoreTool("", archive.version).program)
        read = partial(releases.read_program, copy, program)
        output = wiring.services.hosts.try_program(node, ("version",), read(), self.ticket)
        version = check_release_tool(location, output, archive.version)
        tool, upload = (
            NodeTool(node.name, location, version, archive.architecture),
            RestoreToolUpload(wiring.services),
        )
        store = wiring.open_audited_store(node.cluster, "", self.ticket)

        def store_programs() -> None:
            upload.store_fetched_tool(store, tool, read, node.cluster, self.ticket)
            self._store_etcd(store, copy, ImageProgram(node, location, IMAGE_ETCD, version, archive.architecture))

        places: dict[str, Callable[[], None]] = {"the store": store_programs}
        if directory := self._choose_directory(node.cluster):
            places[directory] = partial(self._unpack_programs, copy, directory)
        errors: dict[str, QuorateError] = {}
        for place, keep in places.items():
            try:
                keep()
            except QuorateError as error:
                errors[place] = error
        if len(errors) == len(places):
            raise errors["the store"]
        self.answer.findings += [f"{place} has not got the programs: {error}" for place, error in errors.items()]

    def _store_etcd(self, store: ObjectStore, copy: str, etcd: ImageProgram) -> None:
        releases = self.wiring.releases
        read = partial(releases.read_program, copy, releases.find_program(copy, IMAGE_ETCD))
        upload = ImageProgramUpload(self.wiring.services, store, etcd.node.cluster, (), self.ticket)
        upload.store_program(etcd, read, ignore_progress)

    def _choose_directory(self, cluster: str) -> str:
        """Return `etcd.programs`, unless it is an archive, or has an etcd that another cluster may need."""
        entries = self.wiring.settings.inventory.clusters
        if not (directory := entries[cluster].etcd.programs) or self.answer.programs:
            return ""
        is_shared = sum(each.etcd.programs == directory for each in entries.values()) > 1
        return (
            ""
            if is_regular_file(Path(directory)) or (is_shared and path_exists(Path(directory, "etcd")))
            else directory
        )

    def _unpack_programs(self, copy: str, directory: str) -> None:
        self.wiring.record_action(
            self.ticket, "local", ("unpack", directory), lambda: unpack_programs(copy, directory)
        )
        self.answer.programs = directory


def read_url(url: str) -> bytes:
    return b"".join(download_file(url, proxy=find_proxy(url)))


def read_published_checksum(archive: PublishedArchive) -> str:
    try:
        return archive.find_checksum(read_url(archive.checksums_url).decode(errors="replace"))
    except Unreachable as error:
        raise Unreachable(f"{error}; give the checksum of {archive.name} with --etcd-sha256") from error
