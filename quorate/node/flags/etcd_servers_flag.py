"""Remove lost members from `--etcd-servers` of the API servers while these are stopped.

An API server connects to any of the listed members. A lost one causes a timeout now and then. One that comes back
with its old data would be used again if no firewall rule blocked it.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from quorate.common.converge import RemainingActs
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeadm import ETCD_SERVERS_FLAG
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.file_listing import TextSearch
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.supervision.supervised_processes import get_process
from quorate.node.supervision.systemd import RELOAD_COMMAND
from quorate.remote.command import Command
from quorate.remote.disk_sync import format_replacement


def list_url_searches(settings: Cluster, gone: tuple[Member, ...]) -> tuple[TextSearch, ...]:
    """List the URLs to search for in the files of the API servers' units, or in their manifests."""
    keepers = [each.process for each in settings.control_plane if each.role == API_SERVER_PROGRAM]
    return tuple(TextSearch(keeper, url) for keeper in keepers for url in list_removed_urls(gone))


def list_removed_urls(gone: tuple[Member, ...]) -> tuple[str, ...]:
    return tuple(url for member in gone for url in member.remote_client_urls)


def find_listed_urls(settings: Cluster, node: NodeState, gone: tuple[Member, ...]) -> tuple[TextSearch, ...]:
    """List what to remove on a node; nothing if no other server would be left, or if the flag is unknown."""
    keeper = get_api_server_process(settings)
    left = set(get_etcd_servers(node.units.get(keeper, UnitState(keeper)))) - set(list_removed_urls(gone))
    if not left:
        return ()
    process = get_process(keeper)
    mentions = (TextSearch(process.locate_while_fenced(each.where), each.text) for each in node.mentions)
    return tuple(sorted(each for each in mentions if each.text in list_removed_urls(gone)))


def get_api_server_process(settings: Cluster) -> str:
    return next((each.process for each in settings.control_plane if each.role == API_SERVER_PROGRAM), "")


def list_flag_followups(settings: Cluster, nodes: Mapping[str, NodeState], gone: tuple[Member, ...]) -> Iterator[str]:
    """Say where a restore removes the URL of a lost member, and where that URL stays or may stay."""
    if not (keeper := get_api_server_process(settings)):
        return
    for url in list_removed_urls(gone):
        changed, unchanged = [], []
        for name, node in nodes.items():
            servers = get_etcd_servers(node.units.get(keeper, UnitState(keeper)))
            if files := [each.where for each in find_listed_urls(settings, node, gone) if each.text == url]:
                changed.append(f"{name} ({', '.join(files)})")
            elif url in servers or not servers or any("$" in each for each in servers):
                unchanged.append(name)
        if changed:
            yield (
                f"{url} was removed from --etcd-servers on {', '.join(changed)}; "
                "add it there again when the member is back"
            )
        if unchanged:
            yield (
                f"Quorate cannot change --etcd-servers on {', '.join(unchanged)}. "
                f"If it has {url}, remove or replace that URL"
            )


def get_etcd_servers(unit: UnitState) -> tuple[str, ...]:
    return tuple(filter(None, parse_arguments(unit.written_argv).get(ETCD_SERVERS_FLAG, "").split(",")))


_COPY = format_replacement('cp -a -- "$2" "$p"')
_EDIT = format_replacement('cp -aL -- "$f" "$p"; sed "$2" "$f" >"$p"')  # `sed -i` renames a file that is not synced


@dataclass(frozen=True, slots=True)
class EtcdServersEdit:
    """The edit on one node; the original files are kept at the operation's home."""

    mentions: tuple[TextSearch, ...]
    home: str

    @property
    def files(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(each.where for each in self.mentions))

    def original(self, file: str) -> str:
        """Path of the original.

        It has the whole path in its name: a unit and an environment file may have the same name.
        """
        return f"{self.home}/before{file.replace('-', '--').replace('/', '-')}"

    def look(self) -> Probe:
        return Probe(paths=(*self.files, *map(self.original, self.files)), mentions=self.mentions)

    def take_out(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove the URLs.

        If one is still listed afterwards it was not part of a list: the step reports that and fails.
        """
        left = [each for each in self.mentions if each in seen.mentions]
        if not left:
            return ()
        files = dict.fromkeys(each.where for each in left)
        kept = tuple(self._keep(file) for file in files if self.original(file) not in seen.paths)
        edits = tuple(self._edit(file, [each.text for each in left if each.where == file]) for file in files)
        return (*kept, *edits, RELOAD_COMMAND)

    def put_back(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Restore the original bytes by a rename."""
        there = [file for file in self.files if self.original(file) in seen.paths]
        acts = tuple(act for file in there for act in self._back(file))
        return (*acts, RELOAD_COMMAND) if acts else ()

    def _keep(self, file: str) -> Command:
        original = self.original(file)
        return Command(("sh", "-c", _COPY, "keep", original, file), given=(file, f"!{original}"))

    def _edit(self, file: str, texts: list[str]) -> Command:
        program = ";".join(edit for text in texts for edit in build_sed_edits(text))
        return Command(("sh", "-c", _EDIT, "edit", file, program), given=(file, self.original(file)))

    def _back(self, file: str) -> tuple[Command, ...]:
        original = self.original(file)
        return (
            Command(("sh", "-c", _COPY, "put-back", file, original), given=(original,)),
            Command(("rm", "-f", original), given=(original,)),
        )


def build_sed_edits(text: str) -> Iterator[str]:
    """Build sed expressions: one removes a URL in the middle or at the end of a list, one at its beginning."""
    quoted = re.sub(r"([.\[\]*^$#\\])", r"\\\1", text)
    yield rf"s#,{quoted}\([^0-9A-Za-z]\|$\)#\1#g"
    yield f"s#{quoted},##g"
