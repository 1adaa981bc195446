"""The steps of a restore of K3s or RKE2 that let the servers accept the restored data at their start."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from activities.cluster.bundle_reader import read_bundled_token
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, NodeStep, define_step
from activities.restore.start_survey import examine_start, read_database_keys
from activities.streams.codecs import decompress_zstd, decrypt_stream
from activities.streams.node_upload import send_to_node
from activities.streams.pipeline import verify_sha256
from activities.streams.snapshot_reader import DamageCheck
from quorate.common.advice import advise
from quorate.common.converge import Receipt, RemainingActs, require_success
from quorate.common.errors import Refusal
from quorate.engine.approved_plan import NodePlan
from quorate.node.data.bootstrap_files import LIST_FILE, FilesAside, parse_differing_files
from quorate.node.distributions.server_state import (
    ServerState,
    TokenFiles,
    assume_token,
    build_secret_write,
    build_token_files,
    format_present_tokens,
    read_server_state,
)
from quorate.node.distributions.start_checks import STORED_PREFIXES, StoredData, parse_stored_data
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.systemd import RELOAD_COMMAND
from quorate.remote.command import Command, Ticket
from quorate.remote.disk_sync import list_missing_syncs

DecideRenames = Callable[[FilesAside, NodeState], RemainingActs[Command]]


@dataclass(frozen=True)
class BootstrapActivities:
    services: Services

    @define_step("servers.check_start")
    def check_start(self, step: ClusterStep) -> None:
        """Check the gates on the snapshot that is staged next, and give each node what it needs in the outage.

        That is the list of its files that differ, and with `--with-old-token` the token of the backup.
        """
        task = step.task
        distribution = task.shares[0].etcd.distribution
        assert distribution, "only the plan of a distribution has this step"
        data = self._read_data(step)
        states = {
            node_plan.member: self._read_server(node_plan, distribution.id, step.ticket) for node_plan in task.shares
        }
        token = self._read_token(step) if task.bundle and not task.shares[0].site else ""
        if token:
            states = {name: assume_token(state, token) for name, state in states.items()}
        findings = examine_start(distribution.id, states, {each.member: each.data_dir for each in task.shares}, data)
        if refusals := {gate: text for gate, text in findings.evidence.items() if gate not in task.detail.accepted}:
            reasons = "; ".join(f"gate {gate}: {text}" for gate, text in refusals.items())
            raise Refusal(f"{reasons}; nothing was stopped", next=advise("page", next(iter(refusals))))
        for node_plan in task.shares:
            host = self.services.hosts.at(node_plan.node, Probe(), step.ticket)
            host.look()  # raises the claim, without which the node accepts no command
            commands = findings.differing[node_plan.member].build_list_commands(task.get_claim(node_plan).home)
            require_success(host.do(commands, step.tick))
            if content := token.encode():
                path = TokenFiles(task.get_claim(node_plan).home).backup_token
                send_to_node(host, build_secret_write(path, len(content)), (content,), path, step.tick)

    @define_step("servers.set_aside")
    def set_files_aside(self, step: NodeStep) -> Receipt:
        return self._rename_files(step, FilesAside.set_aside)

    @define_step("servers.put_back")
    def put_files_back(self, step: NodeStep) -> Receipt:
        return self._rename_files(step, FilesAside.put_back)

    @define_step("servers.lay_token")
    def lay_token(self, step: NodeStep) -> Receipt:
        """Tokens travel as input, which no record has. The present one is kept, since the kept data needs it."""
        task = step.task
        distribution = task.share.etcd.distribution
        assert distribution
        host = self.services.hosts.at(task.share.node, Probe(), step.ticket)
        host.look()
        require_success(host.do((RELOAD_COMMAND,), step.tick))  # an earlier attempt may have edited the unit
        token, server = self._read_sent_token(step), self._read_server(task.share, distribution.id, step.ticket)
        files, kept = build_token_files(server, token), f"{server.settings.server_dir}/token.before-{task.operation}"
        host = self.services.hosts.at(task.share.node, Probe(paths=(*files, kept)), step.ticket)
        seen = host.look()
        copy = TokenFiles(task.claim.home).build_copy_command(tuple(path for path in files if path in seen.paths))
        ran = require_success(host.do((copy,), step.tick)).ran
        if kept not in seen.paths:
            files = {kept: format_present_tokens(server), **files}
        for path, content in files.items():
            send_to_node(host, build_secret_write(path, len(content)), (content,), path, step.tick)
        ran += require_success(host.do((RELOAD_COMMAND,), step.tick)).ran
        if (laid := self._read_server(task.share, distribution.id, step.ticket).token).value != token:
            raise Refusal(f"{task.share.member} still takes another token from {laid.source}")
        return step.build_receipt(ran)

    @define_step("servers.put_token_back")
    def put_token_back(self, step: NodeStep) -> Receipt:
        host = self.services.hosts.at(step.task.share.node, Probe(), step.ticket)
        host.look()
        ran = require_success(host.do(TokenFiles(step.task.claim.home).build_undo_commands(), step.tick)).ran
        return step.build_receipt(ran)

    def _read_sent_token(self, step: NodeStep) -> str:
        """Read the token from the node, so that the outage does not depend on the store.

        An operation that an earlier version began has sent none.
        """
        sent = self.services.hosts.read_output(
            step.task.share.node, TokenFiles(step.task.claim.home).build_read(), step.ticket
        )
        return sent.decode() or self._read_token(step)

    def _read_token(self, step: NodeStep | ClusterStep) -> str:
        task = step.task
        assert task.store
        assert task.bundle
        store = self.services.stores.at(task.store, step.ticket)
        return read_bundled_token(store, self.services.cipher, task.bundle, task.snapshot)

    def _read_data(self, step: ClusterStep) -> StoredData:
        task = step.task
        assert task.store, "a restore always has one"
        snapshot, key = task.snapshot, task.snapshot.key
        store = self.services.stores.at(task.store, step.ticket)
        stored = verify_sha256(store.get(key), snapshot.stored_sha256, key)
        compressed = decrypt_stream(self.services.cipher, stored, snapshot.recipients, snapshot.identities, key)
        damage = DamageCheck(store, self.services.cipher, key, snapshot.recipients, snapshot.identities)
        chunks = damage.watch_chunks(decompress_zstd(compressed, key))
        return parse_stored_data(read_database_keys(chunks, STORED_PREFIXES, self.services.fold_directory, step.tick))

    def _read_server(self, node_plan: NodePlan, program: str, ticket: Ticket) -> ServerState:
        """Read a server. The audit trail gets the commands, and never their output."""
        hosts = self.services.hosts
        return read_server_state(
            lambda each: hosts.read_output(node_plan.node, each, ticket), node_plan.etcd.name, program
        )

    def _rename_files(self, step: NodeStep, decide: DecideRenames) -> Receipt:
        task = step.task
        listed = self.services.hosts.read_file(task.share.node, f"{task.claim.home}/{LIST_FILE}", step.ticket)
        files = FilesAside(parse_differing_files(listed.decode(errors="replace")), task.operation)
        host = self.services.hosts.at(task.share.node, files.build_probe(), step.ticket)
        receipt = step.converge_host(host, lambda seen, _: decide(files, seen), task.patience_s).receipt
        syncs = list_missing_syncs(files.folders, receipt.ran)
        synced = require_success(host.do(syncs, step.tick)).ran if syncs else ()
        return replace(receipt, ran=receipt.ran + synced)
