"""Fence a static pod by moving its manifest out of the kubelet's directory; start it by moving the same file back.

Only the node's processes prove a fence, because the mirror pods of a stopped node stay `Running`. The
container must be gone. The pod must be gone too, unless the kubelet has started after the move.

The design relies on this behaviour of kubelet 1.34 with containerd 1.6:

- After a move, the kubelet gives the API server its whole grace period of 30 s. A signal ends it sooner.
- A container that is stopped while its manifest is in place starts again almost at once.
- While its API server has no etcd, a kubelet hangs in the deletion of a mirror pod, and notices no manifest. So the
  API server stops before etcd, and starts after it.
- The same bytes give a pod the same UID. If the stopped container still exists then, the kubelet takes the stop for
  a crash. If it has restarted that container lately, it waits 10 s or more. A restart of the kubelet ends the wait.
- While the manifest is in place, the kubelet creates a wiped data directory again, and etcd fills it at once.
"""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Self

from quorate.common.advice import Advice
from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import Refusal
from quorate.node.facts.file_listing import build_file_listing
from quorate.node.facts.probe import NodeState, Probe, UnitState, merge_probes
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM, FENCED_SUFFIX, KUBELET_UNIT
from quorate.node.facts.running_services import FileUser
from quorate.node.facts.static_pods import (
    STOP_MARK,
    SYSTEM_NAMESPACE,
    build_container_stop,
    build_log_script,
    format_log_advice,
    format_restart_advice,
    get_container_name,
    get_parked_path,
)
from quorate.node.supervision.process_kind import FROZEN_STATE, ProcessGroup, ProcessKind
from quorate.node.supervision.systemd import merge_acts
from quorate.remote.command import Command, quote_script
from quorate.remote.disk_sync import build_rename_command, format_durable, get_parent

# Commands that wait on a node for a port of a starting process.
# They leave the processor to that process, unlike probes, which look at all processes for static pods. They prove
# nothing: they also succeed after their time limit, and at once on a node without `ss`. The next probe decides.


def build_listener_wait(ports: tuple[int, ...], limit_s: int) -> Command:
    """Build a command that returns when one of the ports listens."""
    return _build_socket_wait("-Hltn", ports, "LISTEN", limit_s)


def build_accept_wait(ports: tuple[int, ...], limit_s: int) -> Command:
    """Build a command that returns when a connection to one of the ports is accepted: only then it has an inode."""
    return _build_socket_wait("-Htne state established", ports, "ino:[1-9]", limit_s)


def _build_socket_wait(options: str, ports: tuple[int, ...], pattern: str, limit_s: int) -> Command:
    wanted = " or ".join(f"sport = :{port}" for port in ports)
    loop = f"while found=$(ss {options} {wanted}); do case $found in *{pattern}*) break; esac; sleep 0.1; done"
    return Command(("sh", "-c", f'timeout {limit_s} sh -c "$0" || true', loop))


# One static pod, and the static pods of a node together.

POLL_S = 0.25
# The pods whose absence is an outage, and the sign that each has started. An API server listens long before it
# serves, and then connects to itself.
START_WAITS = {ETCD_PROGRAM: build_listener_wait, API_SERVER_PROGRAM: build_accept_wait}
STOPPED_STATES = frozenset({"inactive", "failed", FROZEN_STATE})  # values of `before` for a process that did not run
# A kubelet usually follows its directory within a second or two. After these times it is restarted, which makes it
# read the directory: it may hang on an API server that hangs, wait minutes before it restarts a crashed container, or
# keep every pod because no API server has answered since its start.
POD_STOP_S = 4.0
POD_START_S = 10.0
PORT_WAIT_S = 6  # a longer start is polled
KUBELET_GRACE_S = 30.0
KUBELET_RESTART_COMMAND = Command(("systemctl", "restart", KUBELET_UNIT))

# `ours` is a shell function of the diagnostics, which lists the node's own processes of a program.
_LAST_WORDS = r"""
[ -n "$(ours etcd)" ] ||
  timeout 3 sh -c LOGS 2>&1 |
  grep -iE 'TELLING' | tail -n 8 | cut -c1-700 | sed 's/^/word\t/'
"""


@dataclass(frozen=True, slots=True)
class StaticPod(ProcessKind):
    """One static pod. Without the manifest in its directory the kubelet does not start it, even after a reboot.

    `before` is the state that the survey saw: an undo restores that state and no more.
    """

    role: str
    manifest: str
    ports: tuple[int, ...] = ()
    grace_s: float = 2.0
    before: str = "active"

    inventory_key = "manifest"
    stop_words = f" {STOP_MARK} "
    restart_gap_s = 35
    is_run_by_kubelet = True
    runs_from_image = True
    may_be_from_kubeadm = True

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return name.startswith("/")

    @property
    def name(self) -> str:
        return self.manifest

    @property
    def starting_unit(self) -> str:
        return KUBELET_UNIT

    def build_state_probe(self) -> Probe:
        return Probe(pods=(self.manifest,))

    def is_running(self, state: UnitState) -> bool:
        """The state of a static pod has no pid. Only a survey reads its manifest."""
        return state.manifest is not None and state.state == "active"

    def includes(self, user: FileUser, state: UnitState) -> bool:
        """If the name of a pod is unknown, its program decides."""
        pod = user.pod.partition("/")[2]
        return pod == state.pod if pod and state.pod else user.program == self.container and not user.unit

    @classmethod
    def group(cls, processes: Sequence[Self]) -> tuple[ProcessGroup, ...]:
        return (StaticPods(tuple(processes)),)

    @property
    def container(self) -> str:
        return get_container_name(self.manifest)

    @property
    def unit(self) -> str:
        """Name of the process where units and static pods are listed together."""
        return self.manifest

    @property
    def parked(self) -> str:
        return get_parked_path(self.manifest)

    def look(self) -> Probe:
        return Probe(paths=(self.manifest, self.parked), pods=(self.manifest,))

    @property
    def folders(self) -> tuple[str, ...]:
        return get_parent(self.manifest), get_parent(self.parked)

    def bar(self, _seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Do nothing: a static pod cannot be barred from starting without being stopped."""
        return ()

    def unbar(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Move the manifest back if no start has done so.

        A pod that `freeze` had parked before the operation stays parked.
        """
        return self._back() if self._is_parked(seen) and self.before != FROZEN_STATE else ()

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Move the manifest away, stop the container, and check that the kubelet starts no new one."""
        there, away = seen.has(self.manifest, self.parked)
        if there and away:
            raise Refusal(f"both {self.manifest} and {self.parked} exist: remove the wrong one")
        if there:
            return *self._move(self.manifest, self.parked), *self._stop(seen)
        pod = self.seen(seen)
        # Only the kubelet ends the container of a pod without a name, and an early restart would make it forget that.
        patience_s = POD_STOP_S if pod.pod_uids or pod.sub != "running" else POD_STOP_S + KUBELET_GRACE_S
        if pod.state == "deactivating" and (pod.pod_uids or pod.stale) and waited_s >= patience_s:
            return *((KUBELET_RESTART_COMMAND,) if pod.stale else ()), *self._stop(seen)
        if pod.state != "inactive" or self.answers(seen):
            return Wait(f"{self.manifest} was moved away, its pod is {pod.state}", POLL_S)
        return ()

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Move the manifest back; the kubelet starts the pod. A kubelet that may delay that is restarted."""
        match seen.has(self.manifest, self.parked):
            case (False, True) if self.seen(seen).has_restarts:
                return *self._back(), KUBELET_RESTART_COMMAND
            case (False, True):
                return self._back()
            case (False, False):
                raise Refusal(f"neither {self.manifest} nor {self.parked} exists")
        if self.up(seen):
            return ()
        pod = self.seen(seen)
        if pod.state == "activating" and pod.stale and waited_s >= POD_START_S:
            return (KUBELET_RESTART_COMMAND,)
        return Wait(f"{self.manifest} is {pod.state}: no answer yet", POLL_S)

    def resume(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Restore the state of before the fence: running, trying to start, or parked."""
        if self.before == "active":
            return self.start(seen, waited_s)
        return self._back() if self._is_parked(seen) and self.before != FROZEN_STATE else ()

    def frozen(self, seen: NodeState) -> bool:
        """Whether the manifest is parked and no container of the pod runs."""
        pod = self.seen(seen)
        only_sandbox = pod.state == "deactivating" and pod.sub == "dead" and pod.stale
        return pod.assert_failed and (pod.gone or only_sandbox)

    def _is_parked(self, seen: NodeState) -> bool:
        return seen.has(self.manifest, self.parked) == (False, True)

    def locate_while_fenced(self, path: str) -> str:
        return self.parked if path == self.manifest else path

    @classmethod
    def stop_all(cls, processes: Sequence[Self], seen: NodeState, waited_s: float) -> list[RemainingActs[Command]]:
        return [each.fence(seen, waited_s) for each in processes]

    def prepare_restart(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Stop the pod before its files change."""
        return self.fence(seen, waited_s)

    def build_restart_commands(self) -> tuple[Command, ...]:
        return ()

    def finish_restart(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return self.start(seen, waited_s)

    def interrupt(self, seen: NodeState, waited_s: float, *, kill: bool) -> RemainingActs[Command]:
        """Fence the pod; a killed one gets no grace period."""
        return (replace(self, grace_s=0.0) if kill else self).fence(seen, waited_s)

    def build_revival_script(self) -> str:
        rename = format_durable(build_rename_command(self.parked, self.manifest))
        return f"[ -e {shlex.quote(self.manifest)} ] || {{ {rename}; }}"

    def may_revive(self, _seen: NodeState, /) -> bool:
        """An interrupted pod looks like a frozen one, so a freeze is never known."""
        return True

    def build_settings_query(self) -> str:
        return f"cat {shlex.quote(self.manifest)} {shlex.quote(self.parked)} 2>/dev/null"

    def build_control_plane_query(self) -> str:
        """Print all manifests beside this one, and the parked ones."""
        folder, parking_folder = map(shlex.quote, self.folders)
        return f"cat {folder}/*.yaml {parking_folder}/*{FENCED_SUFFIX} 2>/dev/null"

    def build_settings_words(self) -> str:
        return shlex.quote(self.manifest)

    def build_settings_listing(self) -> Command:
        return build_file_listing(self.manifest)

    def build_last_words_script(self, pattern: str) -> str:
        logs = build_log_script((ETCD_PROGRAM,), runs=1, lines=100)
        return _LAST_WORDS.replace("LOGS", shlex.quote(logs)).replace("TELLING", pattern)

    def build_log_query(self) -> str:
        """The previous container is read too: a new one may have no log yet."""
        return build_log_script((self.container,), runs=2, lines=200)

    def describe_bar(self) -> str:
        return f"moved to {self.parked}, so etcd cannot start"

    def format_start_command(self, *, wait: bool = True) -> str:  # noqa: ARG002 - moving the manifest never waits
        return f"mv {self.parked} {self.manifest}"

    def format_restart_command(self, state: UnitState) -> str:
        """End the container, which the kubelet starts again. If the pod's name is unknown, the kubelet ends it."""
        if state.pod:
            return quote_script(format_restart_advice(SYSTEM_NAMESPACE, state.pod))
        return quote_script(f"mv {self.manifest} {self.parked} && sleep 40 && {self.format_start_command()}")

    def format_log_command(self) -> str:
        return quote_script(format_log_advice(SYSTEM_NAMESPACE, f"{self.container}-*", self.container))

    @classmethod
    def format_disable_commands(cls, processes: Sequence[Self]) -> tuple[str, ...]:
        return tuple(f"mv {each.manifest} {each.parked}" for each in processes)

    def advise_flag_removal(self, flag: str, seen: NodeState | None, /) -> Advice:
        if seen and self.seen(seen).assert_failed:
            return Advice(f"vi {self.parked}", comment=f"remove {flag}")
        return Advice(f"vi {self.manifest}", comment=f"remove {flag}; the kubelet then restarts the pod")

    def advise_renewal(self, _path: str, /) -> Advice:
        return Advice("kubeadm certs renew all", comment="then restart the static pods")

    def _stop(self, seen: NodeState) -> tuple[Command, ...]:
        """Stop the container; the kubelet would give it 30 s. If no pod is known yet, the next probe finds it."""
        uids = self.seen(seen).pod_uids
        return (build_container_stop(self.container, uids, self.grace_s),) if uids else ()

    def _back(self) -> tuple[Command, ...]:
        return self._move(self.parked, self.manifest)

    def _move(self, source: str, target: str) -> tuple[Command, ...]:
        return (build_rename_command(source, target),)


@dataclass(frozen=True, slots=True)
class StaticPods:
    """Several static pods of one node. The API server stops last and starts first, which shortens its outage."""

    pods: tuple[StaticPod, ...]

    @property
    def start_order(self) -> list[StaticPod]:
        return sorted(self.pods, key=lambda pod: pod.role not in START_WAITS)

    def look(self) -> Probe:
        return merge_probes(pod.look() for pod in self.pods)

    def bar(self, _seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        return ()

    def unbar(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([pod.unbar(seen, waited_s) for pod in self.start_order])

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([pod.fence(seen, waited_s) for pod in reversed(self.start_order)])

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Start the controllers when the API server serves: before that they only take the processor from it."""
        return merge_acts([add_start_wait(pod, pod.start(seen, waited_s)) for pod in self.start_order])

    def resume(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([pod.resume(seen, waited_s) for pod in self.start_order])


def add_start_wait(pod: StaticPod, left: RemainingActs[Command]) -> RemainingActs[Command]:
    """Follow the commands that start etcd or an API server with a wait on the node."""
    if isinstance(left, Wait) or not left or pod.role not in START_WAITS or not pod.ports:
        return left
    return *left, START_WAITS[pod.role](pod.ports, PORT_WAIT_S)
