"""Compare two looks at a cluster, and decide what is worse and was not announced."""

import shlex
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from enum import Enum, auto

from quorate.cluster.comparison.observations import (
    API_STATES,
    MISSING,
    RUNNING,
    STARTING,
    STOPPED,
    Kind,
    Look,
    Observation,
    list_cluster_processes,
    parse_time,
)
from quorate.common.advice import NO_ADVICE, Advice, advise, decode_advice
from quorate.common.quantities import MIB
from quorate.common.times import format_utc_time
from quorate.inventory.models import Cluster
from quorate.node.facts.certificates import CLOCK_ALLOWANCE_S
from quorate.node.facts.static_pods import format_log_advice, format_restart_advice, get_container_name
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.command import format_root_ssh, list_machines, quote_script

# A new certificate begins a little in the past, so it ends that much earlier than one of the same duration.
END_TOLERANCE_S = 2 * CLOCK_ALLOWANCE_S


class Verdict(Enum):
    FINE = auto()
    WORSE = auto()
    STARTING = auto()  # it does not work yet, and may do so by itself
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True)
class Difference:
    """An observation, and what the later look has in its place; None if it has nothing."""

    before: Observation
    after: Observation | None
    verdict: Verdict


def compare_looks(before: Look, after: Look, announced: Iterable[Announcement] = ()) -> tuple[Difference, ...]:
    """Return everything that is not known to be as good as before, or as announced."""
    announcements = tuple(announced)
    later = {each.key: each for each in after.observations}
    found = []
    for old in before.observations:
        new, covering = later.get(old.key), [each for each in announcements if each.covers(old)]
        if any(not each.new for each in covering):
            continue
        if any(gap.covers(old) for gap in after.gaps):
            found.append(Difference(old, None, Verdict.UNKNOWN))
            continue
        accepted = (old, *(replace(old, value=each.new) for each in covering))
        if all(RULES[old.kind](each, new) is not Verdict.FINE for each in accepted):
            found.append(Difference(old, new, RULES[old.kind](old, new)))
    return tuple(found)


def add_unset_fields(before: Look, after: Look) -> Look:
    """Add the fields that kubeadm's record has only afterwards, as empty ones, so that they are compared too."""
    recorded = {each.key for each in before.observations if each.kind is Kind.KUBEADM}
    added = (
        each for each in after.observations if recorded and each.kind is Kind.KUBEADM and each.key not in recorded
    )
    return replace(before, observations=(*before.observations, *(replace(each, value="") for each in added)))


def list_unknown_reasons(before: Look, after: Look, differences: Iterable[Difference]) -> Iterator[str]:
    """Say why things were not compared: they could not be seen before, or they cannot be seen now."""
    yield from dict.fromkeys(f"before: {gap.reason}" for gap in before.gaps)
    unknown = [each.before for each in differences if each.verdict is Verdict.UNKNOWN]
    yield from dict.fromkeys(f"afterwards: {gap.reason}" for gap in after.gaps if any(map(gap.covers, unknown)))


def choose_verdict(*, worse: bool) -> Verdict:
    return Verdict.WORSE if worse else Verdict.FINE


def judge_process(old: Observation, new: Observation | None) -> Verdict:
    if old.value != RUNNING:
        return Verdict.FINE
    if new is None:
        return choose_verdict(worse=old.kind is not Kind.POD)
    return Verdict.STARTING if new.value == STARTING else Verdict.FINE


def judge_file_user(old: Observation, new: Observation | None) -> Verdict:
    """A process that started later has read the present file."""
    return choose_verdict(worse=new is not None and new.detail == old.detail and new.value != old.value)


def judge_api_server(old: Observation, new: Observation | None) -> Verdict:
    if new is None or old.value == STARTING or API_STATES.index(new.value) >= API_STATES.index(old.value):
        return Verdict.FINE
    return Verdict.STARTING if new.value == STARTING else Verdict.WORSE


def judge_certificate(old: Observation, new: Observation | None) -> Verdict:
    """A file that no process names any more is not observed, and is not missed."""
    if new is None or old.value == MISSING:
        return Verdict.FINE
    return choose_verdict(
        worse=new.value == MISSING or parse_time(new.value) < parse_time(old.value) - END_TOLERANCE_S
    )


def judge_quota(old: Observation, new: Observation | None) -> Verdict:
    return choose_verdict(worse=new is not None and int(new.value) < int(old.value))


def judge_label(old: Observation, new: Observation | None) -> Verdict:
    return choose_verdict(worse=new is None or new.value != old.value)


def judge_taints(old: Observation, new: Observation | None) -> Verdict:
    """Every registered Node has this observation. Without it, the kubelet has not registered the Node again yet."""
    return Verdict.STARTING if new is None else choose_verdict(worse=new.value != old.value)


def judge_kubeadm_field(old: Observation, new: Observation | None) -> Verdict:
    """A field may change to what runs. It is worse if it changes otherwise, or no longer says what runs."""
    if new is None:
        return choose_verdict(worse=bool(old.value))
    if new.value == new.detail != "":
        return Verdict.FINE
    left_behind = bool(old.detail and new.detail) and old.detail != new.detail and old.value in {"", old.detail}
    return choose_verdict(worse=new.value != old.value or left_behind)


RULES: dict[Kind, Callable[[Observation, Observation | None], Verdict]] = {
    Kind.UNIT: judge_process,
    Kind.STATIC_POD: judge_process,
    Kind.POD: judge_process,
    Kind.FILE_USER: judge_file_user,
    Kind.API_SERVER: judge_api_server,
    Kind.CERTIFICATE: judge_certificate,
    Kind.QUOTA: judge_quota,
    Kind.LABEL: judge_label,
    Kind.TAINTS: judge_taints,
    Kind.KUBEADM: judge_kubeadm_field,
}


# The announcements of a plan: changes that the comparison at the end of the operation accepts.


@dataclass(frozen=True, slots=True)
class Announcement:
    """A foreseen change. An empty `kind`, `node` or `name` stands for all of them.

    With a value in `new` the comparison accepts that value or a better one, and without it any. The plan prints an
    announcement that has a `loss` among its losses; one without is described by the plan in other words.
    """

    kind: Kind | None = None
    node: str = ""
    name: str = ""
    new: str = ""
    loss: str = ""

    def covers(self, observation: Observation) -> bool:
        return (
            self.kind in {None, observation.kind}
            and self.node in {"", observation.node}
            and self.name in {"", observation.name, observation.path}
        )


def announce_certificate_end(node: str, path: str, *, old: float, new: float) -> Announcement:
    """Announce that the certificate in a file will end earlier. The times are seconds since 1970."""
    loss = f"{node}: {path} will end on {format_utc_time(new)}; the present one ends on {format_utc_time(old)}"
    return Announcement(Kind.CERTIFICATE, node, path, format_utc_time(new), loss)


# Describe what is worse after an operation, each with the command that mends it.

EDIT_RECORD = "kubectl -n kube-system edit configmap kubeadm-config"
PROCESS_KINDS = (Kind.UNIT, Kind.STATIC_POD, Kind.POD, Kind.FILE_USER)

Description = tuple[str, Advice]  # the message, and the next command; no advice stands for `quorate inspect`


@dataclass(frozen=True, slots=True)
class Regression:
    """One thing that worked before an operation and does not afterwards, as in the JSON output."""

    kind: Kind
    node: str
    name: str
    old: str
    new: str
    message: str
    next: str
    path: str = ""
    detail: str = ""

    @property
    def advice(self) -> Advice:
        return decode_advice(self.next)

    @property
    def problem(self) -> str:
        """The message without the name of the node. Records have only the whole message."""
        return self.message.removeprefix(f"{self.node}: ")

    @property
    def observation(self) -> Observation:
        """The observation from before the operation, with which a later look is compared."""
        return Observation(self.kind, self.node, self.name, self.old, self.detail, self.path)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of a comparison. `starting` ran before, does not yet, and is no reason for an alarm."""

    worse: tuple[Regression, ...] = ()
    starting: tuple[Regression, ...] = ()
    not_compared: tuple[str, ...] = ()


def describe_differences(
    cluster: str, settings: Cluster, differences: Iterable[Difference], verdict: Verdict
) -> tuple[Regression, ...]:
    """Describe the differences that have this verdict."""
    return tuple(describe_difference(cluster, settings, each) for each in differences if each.verdict is verdict)


def describe_difference(cluster: str, settings: Cluster, difference: Difference) -> Regression:
    old, new = difference.before, difference.after
    if old.kind in PROCESS_KINDS:
        message, advice = describe_process(old, new), advise_process_start(cluster, settings, old, new)
    else:
        message, advice = DESCRIBERS[old.kind](old, new)
    return Regression(
        kind=old.kind,
        node=old.node,
        name=old.name,
        old=old.value,
        new=new.value if new else STOPPED if old.kind in PROCESS_KINDS else MISSING,
        message=f"{old.node}: {message}" if old.node else message,
        next=str(advice or advise("inspect", cluster)),
        path=old.path,
        detail=old.detail,
    )


def describe_process(old: Observation, new: Observation | None) -> str:
    if old.kind is Kind.FILE_USER:
        return f"{old.name} uses {old.path}, and has not been restarted since that file was replaced"
    process = old.name if old.kind is Kind.UNIT else f"pod {old.name}"
    return f"{process} ran before, and {'has not started again yet' if new else 'is stopped'}"


def describe_api_server(old: Observation, new: Observation | None) -> Description:
    assert new, "one that is not asked again is not worse"
    return f"the API server {old.name} worked before, and is {new.value}: {new.detail}", NO_ADVICE


def describe_certificate(old: Observation, new: Observation | None) -> Description:
    if new is None or new.value == MISSING:
        return f"the certificate {old.name} is missing", NO_ADVICE
    message = f"the certificate {old.name} ends on {new.value}; the one before ended on {old.value}"
    return message, advise("page", "rotate-certificates")


def describe_quota(old: Observation, new: Observation | None) -> Description:
    assert new, "an unknown quota is not worse"
    message = f"etcd's quota is {int(new.value) // MIB} MiB; it was {int(old.value) // MIB} MiB"
    return message, advise("page", "EtcdQuotaLow", comment=f"set quota-backend-bytes to {old.value} in {old.name}")


def describe_label(old: Observation, new: Observation | None) -> Description:
    label = f"{old.name}={old.value}"
    message = f"its Node has lost the label {label}" + (f"; the value is now {new.value!r}" if new else "")
    return message, Advice("kubectl label --overwrite node", (old.detail, label))


def describe_taints(old: Observation, new: Observation | None) -> Description:
    if new is None:
        return f"its kubelet has not registered the Node {old.name} again", NO_ADVICE
    message = f"the taints of its Node are {new.value or 'none'}; they were {old.value or 'none'}"
    return message, Advice("kubectl taint --overwrite node", (old.name, *list_taint_edits(old, new)))


def describe_kubeadm_field(old: Observation, new: Observation | None) -> Description:
    recorded, running = (new.value, new.detail) if new else ("", "")
    instead = f"{running} runs" if running else f"it was {old.value or 'not set'}"
    message = f"in kubeadm's record {old.name} is {recorded or 'not set'}, but {instead}"
    edit = f"set {old.name} to {running or old.value}" if running or old.value else f"remove {old.name}"
    return message, Advice(EDIT_RECORD, comment=edit)


DESCRIBERS: dict[Kind, Callable[[Observation, Observation | None], Description]] = {
    Kind.API_SERVER: describe_api_server,
    Kind.CERTIFICATE: describe_certificate,
    Kind.QUOTA: describe_quota,
    Kind.LABEL: describe_label,
    Kind.TAINTS: describe_taints,
    Kind.KUBEADM: describe_kubeadm_field,
}


def advise_process_start(cluster: str, settings: Cluster, old: Observation, new: Observation | None) -> Advice:
    """Advise the command that starts or restarts a process, or else the one that shows why it does not run."""
    if is_cluster_process(settings, old):
        return NO_ADVICE
    shell = next(format_root_ssh(each) for each in list_machines(cluster, settings) if each.name == old.node)
    return Advice(f"{shell} {format_process_command(old, starting=new is not None)}")


def is_cluster_process(settings: Cluster, old: Observation) -> bool:
    """Tell whether etcd or the control plane is down. A diagnosis knows whether a start by hand is safe."""
    processes = list_cluster_processes(settings, old.node)
    pods = tuple(
        f"kube-system/{get_container_name(each)}-" for each in processes if get_process(each).is_run_by_kubelet
    )
    return (
        old.name in processes if old.kind is Kind.UNIT else old.kind is Kind.STATIC_POD and old.name.startswith(pods)
    )


def format_process_command(old: Observation, *, starting: bool) -> str:
    if old.kind is Kind.UNIT:
        return f"{'journalctl -n 50 -u' if starting else 'systemctl start'} {quote_remote_word(old.name)}"
    if old.kind is Kind.FILE_USER and not old.name.startswith("pod "):
        return f"systemctl restart {quote_remote_word(old.name)}"
    namespace, _, name = old.name.removeprefix("pod ").rpartition("/")
    if old.kind is Kind.FILE_USER:
        return quote_script(format_restart_advice(namespace, name))
    if starting:
        return quote_script(format_log_advice(namespace, name))
    return "journalctl -n 50 -u kubelet"


def quote_remote_word(word: str) -> str:
    """Quote twice, because the shell of the node parses what ssh has joined."""
    return shlex.quote(shlex.quote(word))


def list_taint_edits(old: Observation, new: Observation) -> tuple[str, ...]:
    """List the arguments of `kubectl taint` that bring back the former taints."""
    former, present = old.value.split(), new.value.split()
    kept = {drop_taint_value(each) for each in former}
    removals = (f"{drop_taint_value(each)}-" for each in present if drop_taint_value(each) not in kept)
    return (*(each for each in former if each not in present), *removals)


def drop_taint_value(taint: str) -> str:
    """Turn `KEY=VALUE:EFFECT` into `KEY:EFFECT`, which identifies a taint."""
    key, _, effect = taint.rpartition(":")
    return f"{key.partition('=')[0]}:{effect}"
