"""Contact the members that any list names and the inventory lacks, before a restore is planned."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial

from activities.cluster.outage_survey import build_database_reader
from activities.cluster.queries import ask_all
from activities.streams.pipeline import run_both
from quorate.backup.catalogue import Manifest
from quorate.cluster.outside_members import (
    MemberList,
    OutsideMember,
    OutsideSurvey,
    build_backup_list,
    choose_client_url,
    list_peer_ports,
    select_outside_rows,
)
from quorate.engine.plan import Plan
from quorate.etcd.database.last_revision import find_last_revision
from quorate.etcd.members import EtcdStatus, ListedMember, build_etcd_target
from quorate.etcd.members_in_database import read_members
from quorate.node.facts.probe import Probe
from quorate.ports import EtcdClients, RemoteNodes
from quorate.remote.command import Node, build_node
from quorate.restore.runbook import RestoreContext
from quorate.restore.sources import find_kept_data


@dataclass(frozen=True, slots=True)
class OutsideSurveyor:
    hosts: RemoteNodes
    etcds: EtcdClients
    context: RestoreContext

    def survey(self) -> OutsideSurvey:
        """Ask each of them for its status, and try its peer ports from every node. Usually there is none."""
        lists = (*self._list_answers(), *self._read_databases(), *self._list_backups())
        # A member of the inventory may have further names and addresses.
        own_ids = {each.member_id for each in self.context.seen.answering.values()}
        named = select_outside_rows(lists, self.context.settings.members)
        rows = {row: where for row, where in named.items() if row.id not in own_ids}
        if not rows:
            return OutsideSurvey(lists)
        by_port = {list_peer_ports(row)[0]: row for row in rows}
        probe = Probe(dials=tuple(port for row in rows for port in list_peer_ports(row)))
        statuses, looks = run_both(
            partial(ask_all, by_port, lambda port: self._read_status(by_port[port])),
            partial(
                ask_all, self.context.seen.reachable, lambda name: self.hosts.survey(self._node(name), probe).dials
            ),
        )
        dials = [pair for each in looks.values() if isinstance(each, dict) for pair in each.items()]
        members = (
            OutsideMember(row, rows[row], statuses[first], frozenset(how for at, how in dials if at in ports))
            for first, row in by_port.items()
            if (ports := list_peer_ports(row))
            if not (isinstance(status := statuses[first], EtcdStatus) and status.member_id in own_ids)
        )
        return OutsideSurvey(lists, tuple(members))

    def _node(self, name: str) -> Node:
        request = self.context.request
        return build_node(request.cluster, request.settings, request.settings.member(name, request.cluster))

    def _list_answers(self) -> Iterator[MemberList]:
        for name, status in sorted(self.context.seen.answering.items()):
            yield MemberList(f"the member {name}", status.members, status.revision, status.cluster_id)

    def _read_databases(self) -> Iterator[MemberList]:
        """Read the lists of members that do not answer, and that of kept data which is the source."""
        seen, settings, source = self.context.seen, self.context.settings, self.context.source
        databases = {
            f"the database on {name}": (name, f"{settings.etcd.data_dir}/member")
            for name, node in sorted(seen.reachable.items())
            if name not in seen.answering and node.has_database(settings.etcd.data_dir)
        }
        node = seen.reachable.get(source.member) if source and source.operation else None
        if source and node and (kept := find_kept_data(settings, node, source.operation)):
            databases[f"the kept data on {source.member}"] = source.member, kept.member

        def read_list(where: str) -> MemberList:
            name, directory = databases[where]
            read = build_database_reader(self.hosts, self._node(name), f"{directory}/snap/db")
            return MemberList(where, read_members(read), find_last_revision(read).revision)

        return (each for each in ask_all(databases, read_list).values() if isinstance(each, MemberList))

    def _list_backups(self) -> Iterator[MemberList]:
        """Yield the lists of the newest backup and of the source. Only a file itself has its client URLs."""
        seen, origin, file = self.context.seen, self.context.origin, self.context.file
        newest = (
            *seen.counting[-1:],
            *(each for each in seen.manifests[-1:] if each.id not in seen.backups.untrusted),
        )
        yield from map(build_backup_list, newest)
        if isinstance(origin, Manifest):
            listed = build_backup_list(origin)
            yield replace(listed, members=file.file.members) if file else listed

    def _read_status(self, row: ListedMember) -> EtcdStatus:
        """Ask with the credentials of the cluster. Only a server of the same authority gets the password."""
        settings = self.context.settings
        like = next(
            (each for each in settings.members if each.name in self.context.seen.reachable), settings.members[0]
        )
        url = choose_client_url(row, like)
        target = replace(build_etcd_target(settings, like), name=row.name or row.id, url=url)
        if not (url.startswith("https:") and target.ca):
            target = replace(target, user="", password="")
        with self.etcds.at(target) as etcd:
            return etcd.look()


def add_outside_members(plan: Plan, context: RestoreContext, survey: OutsideSurvey) -> Plan:
    """Add the ports that have to stay silent until the start, and call no machine a former one on which etcd runs."""
    running = survey.list_running(context.settings.members)
    alive = {
        host
        for each in running
        for host in (each.row.name, *(port.rpartition(":")[0] for port in list_peer_ports(each.row)))
    }
    lost_majority = context.gone if context.seen.hides_majority else ()
    ports = (*survey.list_silent_ports(), *(port for each in lost_majority for port in list_peer_ports(each)))
    return replace(
        plan,
        silent_ports=() if running else ports,
        former_hosts=tuple(host for host in plan.former_hosts if host not in alive),
    )
