"""The steps of a restore of K3s or RKE2 that let the servers accept the restored data at their start."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from activities.cluster.bundle_reader import read_bundled_token
from activities.cluster.start_survey import examine_start, read_database_keys
from activities.engine.services import Services
from activities.restore.node_activities import build_node_ticket, define_activity
from activities.streams.checksums import verify_sha256
from activities.streams.compression import decompress_zstd
from activities.streams.damage_check import DamageCheck
from activities.streams.encryption import decrypt_stream
from activities.streams.node_upload import send_to_node
from quorate.advice import advise
from quorate.converge import Heartbeat, Receipt, RemainingActs, converge, require_success
from quorate.distributions.bootstrap_data import STORED_PREFIXES, StoredData, parse_stored_data
from quorate.distributions.old_token import (
    TokenFiles,
    assume_token,
    build_secret_write,
    build_token_files,
    format_present_tokens,
)
from quorate.distributions.server_state import ServerState, read_server_state
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.errors import Refusal
from quorate.node.data.bootstrap_files import LIST_FILE, FilesAside, parse_differing_files
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.systemd import RELOAD_COMMAND
from quorate.remote.command import Command, Ticket
from quorate.remote.disk_sync import list_missing_syncs

DecideRenames = Callable[[FilesAside, NodeState], RemainingActs[Command]]


@dataclass(frozen=True)
class BootstrapActivities:
    services: Services

    @define_activity("servers.check_start")
    def check_start(self, task: ClusterStepInput) -> Receipt:
        """Check the gates on the snapshot that is staged next, and give each node what it needs in the outage.

        That is the list of its files that differ, and with `--with-old-token` the token of the backup.
        """
        started, began, ticket = self.services.clock.time(), self.services.clock.monotonic(), build_node_ticket(task)
        self._check_servers(task, ticket, self.services.tick)
        return Receipt(started=started, duration_s=self.services.clock.monotonic() - began)

    @define_activity("servers.set_aside")
    def set_files_aside(self, task: NodeStepInput) -> Receipt:
        return self._rename_files(task, FilesAside.set_aside)

    @define_activity("servers.put_back")
    def put_files_back(self, task: NodeStepInput) -> Receipt:
        return self._rename_files(task, FilesAside.put_back)

    @define_activity("servers.lay_token")
    def lay_token(self, task: NodeStepInput) -> Receipt:
        ticket = build_node_ticket(task)
        return self._lay_token(task, ticket, self.services.tick)

    @define_activity("servers.put_token_back")
    def put_token_back(self, task: NodeStepInput) -> Receipt:
        started, host = (
            self.services.clock.time(),
            self.services.hosts.at(task.share.node, Probe(), build_node_ticket(task)),
        )
        host.look()
        ran = require_success(host.do(TokenFiles(task.claim.home).build_undo_commands(), self.services.tick)).ran
        return Receipt(ran, started, self.services.clock.time() - started)

    def _lay_token(self, task: NodeStepInput, ticket: Ticket, tick: Heartbeat) -> Receipt:
        """Tokens travel as input, which no record has. The present one is kept, since the kept data needs it."""
        started, distribution = self.services.clock.time(), task.share.etcd.distribution
        assert distribution
        host = self.services.hosts.at(task.share.node, Probe(), ticket)
        host.look()
        require_success(host.do((RELOAD_COMMAND,), tick))  # an earlier attempt may have edited the unit
        token, server = self._read_sent_token(task, ticket), self._read_server(task.share, distribution.id, ticket)
        files, kept = build_token_files(server, token), f"{server.settings.server_dir}/token.before-{task.operation}"
        host = self.services.hosts.at(task.share.node, Probe(paths=(*files, kept)), ticket)
        seen = host.look()
        copy = TokenFiles(task.claim.home).build_copy_command(tuple(path for path in files if path in seen.paths))
        ran = require_success(host.do((copy,), tick)).ran
        if kept not in seen.paths:
            files = {kept: format_present_tokens(server), **files}
        for path, content in files.items():
            send_to_node(host, build_secret_write(path, len(content)), (content,), path, tick)
        ran += require_success(host.do((RELOAD_COMMAND,), tick)).ran
        if (laid := self._read_server(task.share, distribution.id, ticket).token).value != token:
            raise Refusal(f"{task.share.member} still takes another token from {laid.source}")
        return Receipt(ran, started, self.services.clock.time() - started)

    def _read_sent_token(self, task: NodeStepInput, ticket: Ticket) -> str:
        """Read the token from the node, so that the outage does not depend on the store.

        An operation that an earlier version began has sent none.
        """
        sent = self.services.hosts.read_output(task.share.node, TokenFiles(task.claim.home).build_read(), ticket)
        return sent.decode() or self._read_token(task, ticket)

    def _read_token(self, task: NodeStepInput | ClusterStepInput, ticket: Ticket) -> str:
        assert task.store
        assert task.bundle
        store = self.services.stores.at(task.store, ticket)
        return read_bundled_token(store, self.services.cipher, task.bundle, task.snapshot)

    def _check_servers(self, task: ClusterStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        distribution = task.shares[0].etcd.distribution
        assert distribution, "only the plan of a distribution has this step"
        data = self._read_data(task, ticket, tick)
        states = {
            node_plan.member: self._read_server(node_plan, distribution.id, ticket) for node_plan in task.shares
        }
        token = self._read_token(task, ticket) if task.bundle and not task.shares[0].site else ""
        if token:
            states = {name: assume_token(state, token) for name, state in states.items()}
        findings = examine_start(distribution.id, states, {each.member: each.data_dir for each in task.shares}, data)
        if refusals := {gate: text for gate, text in findings.evidence.items() if gate not in task.detail.accepted}:
            reasons = "; ".join(f"gate {gate}: {text}" for gate, text in refusals.items())
            raise Refusal(f"{reasons}; nothing was stopped", next=advise("page", next(iter(refusals))))
        for node_plan in task.shares:
            host = self.services.hosts.at(node_plan.node, Probe(), ticket)
            host.look()  # raises the claim, without which the node accepts no command
            commands = findings.differing[node_plan.member].build_list_commands(task.get_claim(node_plan).home)
            require_success(host.do(commands, tick))
            if content := token.encode():
                path = TokenFiles(task.get_claim(node_plan).home).backup_token
                send_to_node(host, build_secret_write(path, len(content)), (content,), path, tick)

    def _read_data(self, task: ClusterStepInput, ticket: Ticket, tick: Heartbeat) -> StoredData:
        assert task.store, "a restore always has one"
        snapshot, key = task.snapshot, task.snapshot.key
        store = self.services.stores.at(task.store, ticket)
        stored = verify_sha256(store.get(key), snapshot.stored_sha256, key)
        compressed = decrypt_stream(self.services.cipher, stored, snapshot.recipients, snapshot.identities, key)
        damage = DamageCheck(store, self.services.cipher, key, snapshot.recipients, snapshot.identities)
        chunks = damage.watch_chunks(decompress_zstd(compressed, key))
        return parse_stored_data(read_database_keys(chunks, STORED_PREFIXES, self.services.fold_directory, tick))

    def _read_server(self, node_plan: NodePlan, program: str, ticket: Ticket) -> ServerState:
        """Read a server. The audit trail gets the commands, and never their output."""
        hosts = self.services.hosts
        return read_server_state(
            lambda each: hosts.read_output(node_plan.node, each, ticket), node_plan.etcd.name, program
        )

    def _rename_files(self, task: NodeStepInput, decide: DecideRenames) -> Receipt:
        services, ticket = self.services, build_node_ticket(task)
        listed = services.hosts.read_file(task.share.node, f"{task.claim.home}/{LIST_FILE}", ticket)
        files = FilesAside(parse_differing_files(listed.decode(errors="replace")), task.operation)
        host = services.hosts.at(task.share.node, files.build_probe(), ticket)
        receipt = converge(
            host, lambda seen, _: decide(files, seen), task.patience_s, services.clock, services.tick
        ).receipt
        syncs = list_missing_syncs(files.folders, receipt.ran)
        synced = require_success(host.do(syncs, services.tick)).ran if syncs else ()
        return replace(receipt, ran=receipt.ran + synced)
