"""Nodes as `quorate init` meets them, from what they print."""

import base64
from dataclasses import dataclass, field, replace

import yaml

from quorate.cluster.discovery.node_survey import NOT_ASKED, ClientCredential, VisitedNode
from quorate.common.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, ListedMember
from quorate.node.facts.probe import PathState, parse_probe_output
from tests.support.cluster.demo_cluster import etcd_status

PKI = "/etc/etcd/pki"
MANIFEST_DIR = "/etc/kubernetes/manifests"


def node_address(name: str) -> str:
    return f"10.0.0.{ord(name) - 96}"


def peer_url(name: str) -> str:
    return f"https://{node_address(name)}:2380"


def client_url(name: str) -> str:
    return f"https://{node_address(name)}:2379"


def etcd_flags(name: str, names: str = "abc", **changes: str) -> dict[str, str]:
    said = {
        "name": name,
        "data-dir": "/var/lib/etcd/default",
        "advertise-client-urls": client_url(name),
        "initial-advertise-peer-urls": peer_url(name),
        "initial-cluster": ",".join(f"{each}={peer_url(each)}" for each in names),
        "trusted-ca-file": f"{PKI}/ca.crt",
        "cert-file": f"{PKI}/server.crt",
        "key-file": f"{PKI}/server.key",
    }
    return {**said, **{key.replace("_", "-"): value for key, value in changes.items()}}


def program_argv(program: str, told: dict[str, str]) -> tuple[str, ...]:
    return (f"/usr/local/bin/{program}", *(f"--{key}={value}" for key, value in told.items() if value))


@dataclass(frozen=True)
class KeptProgram:
    """A program, told something, kept by a unit or a manifest."""

    program: str
    told: dict[str, str] = field(default_factory=dict)
    unit: str = ""
    runs: bool = True
    pid: int = 7
    cgroup: str = ""
    image: str = "etcd"

    @property
    def lines(self) -> str:
        words = program_argv(self.program, self.told)
        cgroup = self.cgroup or (f"0::/system.slice/{self.unit}" if self.unit else "1:cpu:/kubepods/burstable/pod1/c")
        joined = "\x1f".join(words)
        out = f"program\t{self.program}\t{self.pid}\t/var/lib\t{cgroup}\t{joined}\n" if self.runs else ""
        if self.runs:
            out += f"argv\t{self.pid}\t{joined}\nkeeper\t{self.pid}\t{words[0]}\t/var/lib\t{cgroup}\n"
        if not self.unit:
            return out + manifest_output(self.program, words, image=self.image)
        state = "active" if self.runs else "inactive"
        return out + (
            f"\nId={self.unit}\nLoadState=loaded\nActiveState={state}\nMainPID={self.pid if self.runs else 0}\n"
            f"ExecStart={{ path={words[0]} ; argv[]={' '.join(words)} ; ignore_errors=no }}\n\n"
        )


def manifest_output(program: str, words: tuple[str, ...], suffix: str = "", image: str = "etcd") -> str:
    spec = {
        "containers": [
            {
                "name": program,
                "image": image,
                "command": list(words),
                "volumeMounts": [{"name": "data", "mountPath": "/var/lib/etcd"}],
            }
        ],
        "volumes": [{"name": "data", "hostPath": {"path": "/srv/etcd"}}],
    }
    text = base64.b64encode(yaml.safe_dump({"kind": "Pod", "spec": spec}).encode()).decode()
    path = f"{MANIFEST_DIR}/{program}.yaml" if not suffix else f"/etc/kubernetes/{program}.yaml{suffix}"
    running = f"pod\t{MANIFEST_DIR}/{program}.yaml\t{'' if suffix else 'there'}\t{'parked' if suffix else ''}\n"
    return f"manifest\t{MANIFEST_DIR}\t{path}\t{text}\n{running}"


TOOL_OUTPUT = (
    "tool\t/usr/local/bin/etcdutl\tetcdutl version: 3.6.14\ntool\t/usr/local/bin/etcdctl\tetcdctl version: 3.6.14\n"
)


def probe_output(*kept: KeptProgram, tools: str = TOOL_OUTPUT, more: str = "") -> str:
    """Units come last: `systemctl show` has blocks."""
    return tools + more + "".join(each.lines for each in kept)


def visited_node(
    name: str,
    *kept: KeptProgram,
    answers: str = "",
    expected: str = "",
    tools: str = TOOL_OUTPUT,
    more: str = "",
    files: tuple[str, ...] = (),
) -> VisitedNode:
    """`answers`: the members that its etcd lists; without any it does not run."""
    default = (KeptProgram("etcd", etcd_flags(name), "etcd.service", runs=bool(answers)),)
    there = replace(
        parse_probe_output(probe_output(*(kept or default), tools=tools, more=more)),
        paths={path: PathState("regular file", "root:root", "600", "1", 9) for path in files},
    )
    etcd: EtcdStatus | NoAnswer = listed_status(name, answers) if answers else NOT_ASKED
    credential = ClientCredential(
        node_address(name), f"{PKI}/ca.crt", f"{PKI}/server.crt", f"{PKI}/server.key", "etcd itself"
    )
    return VisitedNode(node_address(name), there, etcd, credential if answers else None, expected)


def unreachable_node(name: str) -> VisitedNode:
    return VisitedNode(node_address(name), NoAnswer(f"{node_address(name)} does not answer"), expected=name)


def listed_status(name: str, names: str) -> EtcdStatus:
    members = tuple(ListedMember(f"{ord(n):x}", n, (peer_url(n),), (client_url(n),)) for n in names)
    return replace(etcd_status(), member_id=f"{ord(name):x}", members=members)
