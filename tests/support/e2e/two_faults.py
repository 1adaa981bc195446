"""The faults of the model in `tests/support/fault_pairs` on a lab, and a person who follows `next:` there."""

import re
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from deploy.lab.https import NoAnswerError
from deploy.lab.lab import Lab, Node, wreck
from deploy.lab.leaf_certificates import leaf_certificates
from deploy.lab.ready import connect_etcd
from deploy.lab.supervised import get_supervisor
from deploy.lab.wreck import run_checked
from quorate.common.advice import Advice, decode_advice
from quorate.diagnosis.advisor import list_command_words
from quorate.runbooks.table import NODE_COMMANDS
from tests.support.e2e.next_commands import TypedCommand, format_session, type_command
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import BUSY_MACHINE, edit_cluster, enlist
from tests.support.fault_pairs.faults import everyone, majority, one
from tests.support.waiting import wait_until

COMMANDS_MAX = 16
HOST_KEY = "/etc/ssh/ssh_host_ed25519_key.pub"
REMOVED_ID = 0xDEAD
NODE_ACTIONS = {"systemctl start": "start", "quorate-fenced": "start"}


def call_etcd(lab: Lab, node: Node, path: str, body: dict[str, object]) -> dict:
    return connect_etcd(lab, node.client_url).call("POST", f"/v3/{path}", body)


def call_until_accepted(lab: Lab, node: Node, path: str, body: dict[str, object]) -> None:
    def is_accepted() -> bool:
        try:
            return bool(call_etcd(lab, node, path, body))
        except NoAnswerError:
            return False

    wait_until(is_accepted, 60, 1)


def add_member(lab: Lab, nodes: Sequence[Node], *, is_learner: bool) -> None:
    """Add a member at an address of the lab's network that no machine has. etcd first wants five quiet seconds."""
    address = f"{nodes[0].address.rpartition('.')[0]}.{200 + is_learner}"
    body = {"peerURLs": [f"https://{address}:2380"], "isLearner": is_learner}
    call_until_accepted(lab, nodes[0], "cluster/member/add", body)


def raise_alarm(lab: Lab, node: Node, kind: str, member_id: int = 0) -> None:
    member_id = member_id or int(call_etcd(lab, node, "maintenance/status", {})["header"]["member_id"])
    call_etcd(lab, node, "maintenance/alarm", {"action": "ACTIVATE", "memberID": str(member_id), "alarm": kind})


def wreck_nodes(kind: str, count: Callable[[int], int]) -> Callable[[Lab, Sequence[Node]], None]:
    def strike(lab: Lab, nodes: Sequence[Node]) -> None:
        for node in nodes[: count(len(nodes))]:
            wreck(lab, kind, node.name)

    return strike


def damage_log(lab: Lab, nodes: Sequence[Node]) -> None:
    wreck(lab, "stop", nodes[0].name)
    script = 'for f in "$0"/member/wal/*.wal; do echo damaged >"$f"; done'
    run_checked(lab, nodes[0], "sh", "-c", script, get_supervisor(lab.spec).data_dir)


def replace_key(lab: Lab, node: Node) -> None:
    """Give a member a key that does not fit its certificate, and start it again."""
    key = leaf_certificates(lab.spec, node)[-1].removesuffix(".crt") + ".key"
    run_checked(lab, node, "sh", "-c", 'openssl genpkey -algorithm RSA >"$0"', key)
    run_checked(lab, node, *get_supervisor(lab.spec).restart)


LAB_FAULTS: dict[str, Callable[[Lab, Sequence[Node]], None]] = {
    "learner": lambda lab, nodes: add_member(lab, nodes, is_learner=True),
    "unstarted-voter": lambda lab, nodes: add_member(lab, nodes, is_learner=False),
    "old-revisions-fill-quota": lambda lab, nodes: raise_alarm(lab, nodes[0], "NOSPACE"),
    "leftover-alarm": lambda lab, nodes: raise_alarm(lab, nodes[0], "CORRUPT", REMOVED_ID),
    "expired": wreck_nodes("expire", everyone),
    "stopped": wreck_nodes("stop", one),
    "damaged-log": damage_log,
    "wiped": wreck_nodes("wipe", one),
    "majority-wiped": wreck_nodes("wipe", majority),
    "off": wreck_nodes("stop-node", one),
    "majority-off": wreck_nodes("stop-node", majority),
}


def strike_lab(lab: Lab, victims: dict[str, Sequence[Node]]) -> None:
    for name, fault in LAB_FAULTS.items():
        if name in victims:
            fault(lab, victims[name])


@dataclass
class LabPerson:
    """Affirms every condition, confirms every plan, and types `quorate` after a command that advises nothing."""

    cli: QuorateCli
    trail: list[TypedCommand] = field(default_factory=list)
    actions: list[str] = field(default_factory=list)  # as the person of the model lists them
    pending: list[str] = field(default_factory=list)  # one screen advises a command for each host key

    def follow_advice(self) -> None:
        advice = Advice("quorate")
        while True:
            assert len(self.trail) < COMMANDS_MAX, self.format_session()
            self.trail.append(typed := type_command(self.cli, self.complete_command(advice)))
            has_silent_node = typed.exit_code == 6 and list_command_words(advice)[:2] == ("hosts", "ls")
            assert typed.exit_code in {0, 3} or has_silent_node, self.format_session()
            is_diagnosis = list_command_words(advice)[:1] in {(), ("inspect",)} and advice.command.startswith(
                "quorate"
            )
            if is_diagnosis and not typed.next:
                return
            advice = self.choose_command(typed)

    def choose_command(self, typed: TypedCommand) -> Advice:
        self.pending += re.findall(r"next: (quorate .*hosts trust \S+) --fingerprint", typed.said)
        advice = decode_advice(self.pending.pop(0) if self.pending else typed.next or "quorate")
        while advice.then and advice.comment.startswith(("if ", "after ")):
            self.edit_inventory(advice.comment)
            advice = advice.then
        return advice if " vi " in advice.command else advice.with_comment("")

    def complete_command(self, advice: Advice) -> str:
        words = list_command_words(advice)
        assert "fetch-etcd" not in words, f"a test downloads nothing:\n{self.format_session()}"
        if (removal := re.fullmatch(r"remove ([\w-]+)", advice.comment)) and " vi " in advice.command:
            return advice.command.replace(" vi ", f" sed -i /--{removal[1]}/d ")
        if words[:2] == ("hosts", "trust"):
            key = run_checked(self.cli.lab, self.cli.lab.node(words[2]), "ssh-keygen", "-lf", HOST_KEY)
            return f"{advice} --fingerprint {key.split()[1]}"
        if not words or words[0] not in NODE_COMMANDS or "--dry-run" in words:
            self.actions += [name for text, name in NODE_ACTIONS.items() if text in advice.command][:1]
            return str(advice)
        self.actions.append(words[0])
        is_join = words[0] == "migrate" or words == ("scale", self.cli.cluster)
        return f"{advice} --confirm {self.cli.cluster} {shlex.join(BUSY_MACHINE * is_join)}"

    def edit_inventory(self, comment: str) -> None:
        if not (wanted := re.search(r"if (.+) (?:is|are) off .* (a|\d) new machines? into the inventory", comment)):
            return
        enlist(self.cli, 1 if wanted[2] == "a" else int(wanted[2]))
        if "instead" in comment:
            gone = [self.cli.lab.node(name) for name in re.split(", | and ", wanted[1])]
            with edit_cluster(self.cli) as cluster:
                cluster["members"] = [
                    each for each in cluster["members"] if each["name"] not in {n.name for n in gone}
                ]
                if kubernetes := cluster.get("kubernetes"):
                    kubernetes["api_urls"] = [u for u in kubernetes["api_urls"] if u not in {n.api_url for n in gone}]

    def format_session(self) -> str:
        return format_session(tuple(self.trail))
