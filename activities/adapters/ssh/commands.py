"""Run commands on nodes over SSH (paramiko), each over its own channel."""

import shlex
import socket
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial

import paramiko

from activities.adapters.ssh.connections import SshConnections, explain_proxy_failure, get_proxy, map_ssh_errors
from activities.adapters.ssh.sessions import KeepaliveCheck, accept_connections, open_first_channel, start_command
from activities.attempt import track_transfer
from activities.streams.codecs import decompress_any
from quorate.common.converge import ActRun, ActsDone, Heartbeat
from quorate.common.errors import CommandFailed, QuorateError, Unreachable
from quorate.common.input_files import limit_chunks
from quorate.common.link import SURVEY_ROUND_TRIPS, Link
from quorate.inventory.machines import Ssh
from quorate.node.facts.probe import NodeState, Probe, parse_probe_output
from quorate.node.probe_script import build_probe_script
from quorate.node.programs.restore_tool import NOEXEC_REASON
from quorate.ports import RemoteNode
from quorate.remote import guard, sudo_log
from quorate.remote.command import STREAM_BYTES_MAX, Command, Node, Ticket
from quorate.remote.disk_sync import get_parent
from quorate.remote.output import SHELL_DID_NOT_RUN, SHELL_PROBE, LineEncoder, OutputMarkers, choose_line_encoder

CHUNK_BYTES = 256 * 1024  # measured: 32 MiB slices are five times slower
TAIL_BYTES = 4096
KEPT_OUTPUT_BYTES = 1 << 20  # the end of what a command prints that may change the node
QUOTED_COMMAND_MAX = 160  # characters
PROGRESS_MAX = 80  # characters
WaitCheck = Callable[[float], None]  # takes the time at which the command last accepted input


# Tested in the directory in which a restore stores its tool, because that may forbid programs to run.
TRY_PROGRAM = (
    'd=$(mktemp -d "$1/quorate-try.XXXXXXXX") || exit; trap \'rm -rf "$d"\' EXIT; shift; '
    'cat >"$d/program" && chmod 0700 "$d/program" && "$d/program" "$@" || '
    f'{{ findmnt -no OPTIONS -T "$d" | grep -qw noexec && echo {shlex.quote(NOEXEC_REASON)} >&2; exit 1; }}'
)
# POSIX sh has no `pipefail`, so each side of the pipe reports its failure on descriptor 3.
COMPRESS_OUTPUT = (
    'pack="gzip -1 -c"; ! command -v zstd >/dev/null || pack="zstd -1 -q -c"; exec 4>&1; '
    'failed=$({ { "$@" 3>&- 4>&- || echo 1 >&3; } | $pack >&4 || echo 1 >&3; } 3>&1); [ -z "$failed" ]'
)
TRY_S = 120.0
SURVEY_S = 120.0  # a machine that swaps answers slowly, but one that hangs delays a plan


@dataclass(slots=True, weakref_slot=True)
class SshHosts(SshConnections):
    """Commands on all nodes, as root."""

    command_deadline_s: float = 900.0
    survey_s: float = SURVEY_S
    has_finished: Callable[[str, str], bool] = lambda _cluster, _operation: False  # by this machine's records
    quotings: dict[tuple[str, Ssh], LineEncoder] = field(default_factory=dict)

    def survey(self, node: Node, look: Probe) -> NodeState:
        line = "sh -c " + shlex.quote(f"{sudo_log.PRINT_SUDO_LOG}\n{_build_survey_script(node, look)}")
        exit_code, output = self.answered(node, "survey", line, (), ignore_tick, self.survey_s)
        if exit_code:
            tail = get_output_tail(output)
            raise CommandFailed(f"{node.name}: the inspection exited {exit_code}: {tail}", output=tail)
        seen = parse_node_state(node, output)
        is_void = guard.is_claim_at_end(seen.claim) and self.has_finished(node.cluster, seen.holder)
        return replace(seen, claim="", void_claim=seen.claim) if is_void else seen

    def at(self, node: Node, look: Probe, ticket: Ticket) -> RemoteNode:
        return SshHost(self, node, look, ticket)

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        """Yield a command's standard output on the bulk connection. Its standard error is for the error message."""
        what = f"the output of {describe_command(command)}"
        build_error = partial(CommandFailed, subject=node.name)
        limit = partial(limit_chunks, limit_bytes=command.output_bytes_max, what=what, error=build_error)
        if command.prints_much and self.links.get_link(node.host).is_slower_than_gzip:
            argv = ("sh", "-c", COMPRESS_OUTPUT, "compress", *command.argv)
            packing = replace(command, argv=argv, prints_much=False, limit_bytes=command.output_bytes_max)
            yield from limit(decompress_any(self.read(node, packing), f"the data from {node.name}"))
            return
        with map_ssh_errors(node):
            self.transport(node, "bulk")  # first, so that this login runs beside that for commands
        marks, quote = OutputMarkers(), self._quoting(node)
        is_guarded = command.is_secret and sudo_log.must_avoid_sudo_log(node)
        awaits_receipt = node.ssh.sudo and (node.ssh.allow_sudo_log or command.output_bytes_max >= STREAM_BYTES_MAX)
        line = sudo_log.guard_secret(str(command)) if is_guarded else str(command)
        line = marks.enclose(line, with_errors=False, awaits_receipt=awaits_receipt)
        with map_ssh_errors(node):
            channel = self.open_session(node, "bulk")
            try:
                silence_s = max(self.get_answer_timeout_s(node), command.silence_s)
                channel.settimeout(self.links.get_link(node.host).extend_wait(silence_s, SURVEY_ROUND_TRIPS))
                start_command(channel, quote(add_sudo(node, line, watches_log=is_guarded)))
                output = read_output(channel, marks, node, describe_command(command))
                chunks = track_transfer(f"read from {node.name}", limit(output))
                yield from marks.filter(chunks, lambda: channel.sendall(b"\n") if awaits_receipt else None)
            except TimeoutError as error:
                raise Unreachable(f"{describe_command(command)} did not answer in time", late=True) from error
            except CommandFailed as error:
                if is_guarded and channel.exit_status == sudo_log.SECRET_REFUSED_EXIT:
                    raise sudo_log.build_sudo_log_refusal(node.name) from error
                raise
            finally:
                channel.close()

    def tried(self, node: Node, words: tuple[str, ...], program: Iterable[bytes]) -> str:
        return self.feed(node, Command(("sh", "-c", TRY_PROGRAM, "try", get_parent(node.lock_dir), *words)), program)

    def feed(self, node: Node, command: Command, program: Iterable[bytes]) -> str:
        """Run a command that gets a program on its standard input, and return its output."""
        chunks = track_transfer("try", program)
        exit_code, output = self.answered(node, "bulk", str(command), chunks, ignore_tick, TRY_S)
        if exit_code:
            raise CommandFailed(f"{node.name}: the uploaded program does not run: {get_output_tail(output)}")
        return output

    def answered(
        self, node: Node, purpose: str, line: str, chunks: Iterable[bytes], tick: Heartbeat, deadline_s: float
    ) -> tuple[int, str]:
        """Run one simple command as root, and return its exit code and output without the output of login scripts.

        If the command did not start, the error quotes the program that prevented it.
        """
        marks = OutputMarkers()
        whole = self._quoting(node)(add_sudo(node, marks.enclose(line), watches_log=purpose == "survey"))
        exit_code, output = self.run(node, purpose, whole, chunks, tick, deadline_s)
        answer = marks.find(output)
        if answer is None:
            self.quotings.pop((node.host, node.ssh), None)  # the login shell may have changed
        if answer is None and exit_code == 0:
            tail = get_output_tail(output)
            raise CommandFailed(f"{node.name}: {SHELL_DID_NOT_RUN}: {tail or 'it printed nothing'}", output=tail)
        return exit_code, output if answer is None else answer

    def _quoting(self, node: Node) -> LineEncoder:
        """Return the quoting for the node's login shell; it is detected once."""
        key = node.host, node.ssh
        if key not in self.quotings:
            _, said = self.run(node, "commands", SHELL_PROBE, (), ignore_tick, self.survey_s)
            self.quotings[key] = choose_line_encoder(said)
        return self.quotings[key]

    def run(
        self, node: Node, purpose: str, line: str, chunks: Iterable[bytes], tick: Heartbeat, deadline_s: float
    ) -> tuple[int, str]:
        """Run a command line, and return its exit code and all output, standard error last.

        Without input no end of input is sent: paramiko may send it after a quick command has closed its channel, and
        sshd then closes the whole connection (`ieof packet referred to nonexistent channel`).
        """
        with map_ssh_errors(node):
            channel = self.open_session(node, purpose)
            transport = channel.get_transport()
            try:
                channel.settimeout(1.0)
                start_command(channel, line if chunks else f"{line} </dev/null")
                return feed_and_read(channel, chunks, tick, self._waiting(node, channel, deadline_s))
            except (Unreachable, paramiko.SSHException, OSError, EOFError) as error:
                proxy = get_proxy(transport)
                if proxy and proxy.has_ended() and (failure := explain_proxy_failure(transport)):
                    raise Unreachable(f"the connection broke: {failure}") from error
                raise
            finally:
                with suppress(EOFError):  # the connection is gone, and the reason is being raised
                    channel.close()

    @contextmanager
    def tunnel(self, node: Node, host: str, port: int) -> Iterator[str]:
        """Forward a port on loopback through the node to `host:port`, and yield its address.

        NotForwarded if sshd refuses: that would look like a dead server. sshd turns Nagle's algorithm off with the
        first command of a connection (44 ms a call without, 2 with).
        """
        with map_ssh_errors(node):
            transport = self.transport(node, "commands")  # another handshake would prolong the outage
            if not transport.has_fresh_spare:  # else it has just run a command
                self.run(node, "commands", "true", (), ignore_tick, self.command_deadline_s)
            first = open_first_channel(transport, node, (host, port))
        server = socket.create_server(("127.0.0.1", 0))
        thread = threading.Thread(
            target=accept_connections, args=(server, transport, (host, port), first), daemon=True
        )
        thread.start()
        self.tunnels.append(transport)
        try:
            yield f"127.0.0.1:{server.getsockname()[1]}"
        finally:
            self.tunnels.remove(transport)
            with suppress(OSError):
                server.shutdown(socket.SHUT_RDWR)
            server.close()
            if first:
                first.close()

    def _waiting(self, node: Node, channel: paramiko.Channel, deadline_s: float) -> WaitCheck:
        """Return a check for each second that a command runs. It raises Unreachable if waiting is pointless."""
        transport = channel.get_transport()
        pulse = None if node.ssh.is_direct else KeepaliveCheck(transport, partial(self._takes_another, node))

        def waiting(since: float) -> None:
            if not transport.is_active():
                raise Unreachable("the connection broke")
            if time.monotonic() > since + deadline_s:
                raise Unreachable("no answer before the deadline; the command may still run there", late=True)
            if pulse:
                pulse.feel()

        return waiting

    def _takes_another(self, node: Node, within_s: float) -> bool:
        """Whether the machine behind a jump host or a proxy command still accepts connections."""
        within_s = self.links.get_link(node.host).extend_wait(within_s)
        try:
            with closing(self._open_stream(node, within_s)) as stream:
                if node.ssh.hops:
                    return True
                # A proxy command starts even if the machine is gone, so only the greeting of sshd counts.
                stream.settimeout(max(within_s, self.get_answer_timeout_s(node)))
                return bool(stream.recv(1))
        except QuorateError, OSError:
            return False


@dataclass(slots=True)
class SshHost:
    """One node under one ticket."""

    hosts: SshHosts
    node: Node
    looks: Probe
    ticket: Ticket

    @property
    def link(self) -> Link:
        return self.hosts.links.get_link(self.node.host)

    def look(self) -> NodeState:
        output = self._run_guarded("look", Command(("sh", "-c", self._probe)), (), ignore_tick)
        if output is None:
            raise CommandFailed(f"{self.node.name}: it could not be inspected under the claim of this operation")
        return parse_node_state(self.node, output)

    def do(self, acts: tuple[Command, ...], tick: Heartbeat) -> ActsDone[NodeState]:
        tick(describe_acts(acts))
        started = time.time()
        script = Command(("sh", "-c", guard.build_batch_script(acts, self._probe)))
        output = self._run_guarded("do", script, [act.stdin.encode() for act in acts if act.stdin], tick)
        if output is None:
            return ActsDone((ActRun(str(acts[0]), None),))
        try:
            ran, looked = guard.parse_batch_output(acts, output, started)
        except CommandFailed as error:
            raise CommandFailed(f"{self.node.name}: {error}. It ends with: {get_output_tail(output)}") from error
        return ActsDone(ran, parse_node_state(self.node, looked))

    def send(self, command: Command, chunks: Iterable[bytes], tick: Heartbeat) -> ActRun:
        started, began = time.time(), time.monotonic()
        exit_code, output = self._run("send", command, tick, chunks)
        ended = None if self._is_refused_by_guard(exit_code, output) else exit_code
        return ActRun(str(command), ended, get_output_tail(output), started, time.monotonic() - began)

    @property
    def _probe(self) -> str:
        return _build_survey_script(self.node, self.looks)

    def _run_guarded(self, how: str, command: Command, chunks: Iterable[bytes], tick: Heartbeat) -> str | None:
        """Return the output; None if only a precondition of the guard no longer held."""
        exit_code, output = self._run(how, command, tick, chunks)
        if self._is_refused_by_guard(exit_code, output):
            return None
        if exit_code:
            raise CommandFailed(f"{self.node.name}: the inspection exited {exit_code}: {get_output_tail(output)}")
        return output

    def _is_refused_by_guard(self, exit_code: int, output: str) -> bool:
        """Whether the guard prevented the command. Its reason is raised, unless a new look is needed."""
        if not guard.is_guard_refusal(output, exit_code):
            return False
        if error := guard.parse_guard_refusal(output, self.node.name):
            raise error
        return True

    def _run(self, how: str, command: Command, tick: Heartbeat, chunks: Iterable[bytes] = ()) -> tuple[int, str]:
        """Run a command under the guard. A look also replaces the claim of an operation that has finished."""
        hosts, node, purpose = self.hosts, self.node, "bulk" if how == "send" else "commands"

        def run(finished: str) -> tuple[int, str]:
            line = guard.build_guarded_command(f"{node.lock_dir}/{node.cluster}", self.ticket, how, command, finished)
            return hosts.answered(node, purpose, line, chunks, tick, hosts.command_deadline_s)

        exit_code, output = run("")
        holder = guard.find_other_holder(output, exit_code) if how == "look" else ""
        return run(holder) if holder and hosts.has_finished(node.cluster, holder) else (exit_code, output)


def parse_node_state(node: Node, output: str) -> NodeState:
    try:
        return parse_probe_output(output)
    except CommandFailed as error:
        raise CommandFailed(f"{node.name}: {error}") from error


def feed_and_read(
    channel: paramiko.Channel, chunks: Iterable[bytes], tick: Heartbeat, waiting: WaitCheck
) -> tuple[int, str]:
    """Send all input, then read to the end."""
    if chunks and send_input(channel, chunks, tick, waiting):
        channel.shutdown_write()
    output, errors, sent_at = bytearray(), bytearray(), time.monotonic()
    checked_at = sent_at
    while True:
        if time.monotonic() - checked_at >= 1:  # also if the command never stops printing
            waiting(sent_at)
            tick("")
            checked_at = time.monotonic()
        if channel.recv_stderr_ready():  # unread output would block the command
            errors = (errors + channel.recv_stderr(65536))[-TAIL_BYTES:]
            continue
        try:
            data = channel.recv(65536)
        except TimeoutError:
            continue
        if not data:
            break
        output += data
        del output[:-KEPT_OUTPUT_BYTES]
    if not channel.status_event.wait(10) or channel.exit_status < 0:
        raise Unreachable("the connection broke before the command ended")
    while data := channel.recv_stderr(65536):
        errors = (errors + data)[-TAIL_BYTES:]
    return channel.exit_status, (output + errors).decode(errors="replace")


def read_output(channel: paramiko.Channel, marks: OutputMarkers, node: Node, command: str) -> Iterator[bytes]:
    """Yield a command's standard output. CommandFailed quotes standard error if the exit code is not 0."""
    while data := channel.recv(CHUNK_BYTES):
        yield data
    if not channel.status_event.wait(10) or channel.exit_status:
        if not channel.get_transport().is_active():
            raise Unreachable("the connection broke before the command ended")
        errors = channel.recv_stderr(TAIL_BYTES).decode(errors="replace")
        status, tail = channel.exit_status, get_output_tail(marks.find(errors) or errors)
        raise CommandFailed(f"{command} exited {status}: {tail}", subject=node.name, exit_status=status, output=tail)


def send_input(channel: paramiko.Channel, chunks: Iterable[bytes], tick: Heartbeat, waiting: WaitCheck) -> bool:
    """Send the input. False if the command ended before it had read everything; its output gives the reason."""
    sent, reported_at = 0, time.monotonic()
    for chunk in chunks:
        view, sent_at = memoryview(chunk), time.monotonic()
        while view:
            try:
                count = channel.send(view[:CHUNK_BYTES])  # type: ignore[arg-type]
                sent_at = time.monotonic()
            except TimeoutError:
                count = 0
                waiting(sent_at)
            except OSError:
                return False
            view, sent = view[count:], sent + count
            if time.monotonic() - reported_at >= 1:
                reported_at = time.monotonic()
                tick(f"{sent} bytes sent")
    return True


def describe_command(command: Command) -> str:
    """Quote a command for an error message. A long script would hide the error."""
    return f"`{command}`" if len(str(command)) <= QUOTED_COMMAND_MAX else "a script"


def describe_acts(acts: tuple[Command, ...]) -> str:
    """Describe commands in a line of progress. The audit trail has them in full."""
    line = "; ".join(map(str, acts))
    if len(line) <= PROGRESS_MAX and "\n" not in line:
        return line
    return f"running {len(acts)} commands" if len(acts) > 1 else "running a script"


def add_sudo(node: Node, line: str, *, watches_log: bool = False) -> str:
    if watches_log and sudo_log.must_avoid_sudo_log(node):
        return sudo_log.add_watched_sudo(line)
    return f"sudo -n {line}" if node.ssh.sudo else line


def get_output_tail(output: str) -> str:
    return output.strip()[-TAIL_BYTES:]


def ignore_tick(_progress: str) -> None:
    """Drop the progress of a short command."""


def _build_survey_script(node: Node, look: Probe) -> str:
    claim = shlex.quote(f"{node.lock_dir}/{node.cluster}/claim")
    return f"[ -f {claim} ] && {{ read -r x <{claim}; printf 'claim\\t%s\\n' \"$x\"; }}\n" + build_probe_script(look)
