"""Reads a lab past the product: each node by `docker exec`, each member as any client would."""

import re
import time
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from deploy.lab import k3s_files
from deploy.lab.clients import connect_etcd
from deploy.lab.errors import LabError
from deploy.lab.https import NoAnswerError
from deploy.lab.lab import node_exec
from deploy.lab.load import encode_base64
from tests.tools.robustness.acknowledged import hash_value
from tests.tools.robustness.configmaps import read_config_maps
from tests.tools.robustness.readings import LIVE, Listed, MemberReading, NodeReading, Reading
from tests.tools.robustness.stopped_files import COMPARE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.clients import EtcdCaller
    from deploy.lab.lab import Lab, Node

PAGE = 500
ANSWER_S = 5
TRIES = 3
CATCH_UP_S = 10
LOOK_AT_ETCD = f"""
unit=etcd.service
find /var/lib/etcd -mindepth 1 -maxdepth 1 -printf 'path %i %p\\n' || exit 1
for p in $(pidof etcd); do echo "process $p"; done
{COMPARE}
"""
# At every start, K3s copies the data to etcd-tmp.
LOOK_AT_K3S = f"""
unit={k3s_files.SERVER_UNIT}
find {k3s_files.ROOT}/server/db -mindepth 1 -maxdepth 1 ! -name etcd-tmp ! -name snapshots -printf 'path %i %p\\n' || exit 1
for p in $(pgrep --full '^/usr/local/bin/k3s server'); do echo "process $p"; done
for p in $(pgrep --exact pause); do echo "pod $p"; done
"""  # noqa: E501
RANDOM_ENDING = re.compile(r"-[0-9a-f]{8}$")  # K3s adds it to the host name, and draws a new one at every rejoin
LOOK = """
whole=$(
eval "$1"
echo "unit $(systemctl show -p ActiveState --value $unit)"
find /etc/systemd/system /run/systemd/system -name '0?-quorate-*' -printf 'bar %p\\n'
find /var/lib/quorate/fence -type f -printf 'bar %p\\n' 2>/dev/null
find /etc/kubernetes -maxdepth 1 -name '*.quorate-fenced' -printf 'bar %p\\n' 2>/dev/null
systemctl show -p DropInPaths --value $unit | tr ' ' '\\n' | sed -n '/quorate/s/^/bar loaded /p'
systemctl list-units --all --plain --no-legend 'quorate*' | sed 's/^/ours /; s/ *loaded .*//'
nft list tables
for p in /var/lib/quorate/*/claim; do [ -e "$p" ] && echo "claim $(grep -a . "$p" || echo an empty file)"; done; true
) || exit 1
printf '%s\\n%s' "$(printf %s "$whole" | sha256sum | cut -c 1-64)" "$whole"
"""


def read_lab(lab: Lab) -> Reading:
    """Nodes and members at one time; keys and hashes at one revision."""
    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        nodes = dict(
            zip(
                (node.name for node in lab.nodes), pool.map(lambda node: read_node(lab, node), lab.nodes), strict=True
            )
        )
    heard = {node.name: heard_from(lab, node) for node in lab.nodes}
    highest = max(
        (int(status["header"]["revision"]) for status in heard.values() if not isinstance(status, str)), default=0
    )
    members, silent = {}, {name: status for name, status in heard.items() if isinstance(status, str)}
    for node in lab.nodes:
        if node.name not in silent:
            try:
                members[node.name] = read_member(lab, node, highest)
            except NoAnswerError as error:
                silent[node.name] = str(error)
    held = {node.name: read_config_maps(lab, node) for node in lab.nodes} if lab.kubeconfig else {}
    return Reading(
        nodes,
        members,
        silent,
        objects={name: objects for name, objects in held.items() if not isinstance(objects, str)},
        unheard={name: reason for name, reason in held.items() if isinstance(reason, str)},
        live=k3s_files.DATA_DIR if lab.spec.shape == "k3s" else LIVE,
    )


def read_node(lab: Lab, node: Node) -> NodeReading:
    """Read a node. Docker may lose the first lines of output under load, so only a complete answer counts."""
    own = LOOK_AT_K3S if lab.spec.shape == "k3s" else LOOK_AT_ETCD
    for _ in range(TRIES):
        code, said = node_exec(lab, node, ["sh", "-c", LOOK, "look", own])
        if not code and (lines := verify_output(said)):
            return node_reading(lines)
    raise LabError(f"{node.name} cannot be read: {code}, {said[-200:]}")


def verify_output(said: str) -> str:
    """What was printed after its own sha256, or nothing where they do not fit."""
    head, _, lines = said.partition("\n")
    return lines if hash_value(lines.encode()) == head else ""


def node_reading(said: str) -> NodeReading:
    """From what the node's own tools printed."""
    found: dict[str, list[str]] = {}
    for line in said.splitlines():
        what, _, rest = line.partition(" ")
        found.setdefault(what, []).append(rest)
    paths = [line.partition(" ") for line in found.get("path", ())]
    return NodeReading(
        directories={path: int(inode) for inode, _, path in paths},
        unit=found["unit"][0],
        processes=len(found.get("process", ())),
        bars=tuple(sorted(set(found.get("bar", ())))),
        tables=tuple(found.get("table", ())),
        claim="; ".join(found.get("claim", ())),
        units=tuple(found.get("ours", ())),
        pods=tuple(found.get("pod", ())),
        unchanged=tuple(found.get("unchanged", ())) if "watched" in found else None,
    )


def connect_member(lab: Lab, node: Node) -> EtcdCaller:
    return connect_etcd(lab, node.client_url, ANSWER_S)


def heard_from(lab: Lab, node: Node) -> dict[str, Any] | str:
    """Its status, or why there is none."""
    try:
        status: dict[str, Any] = connect_member(lab, node).call("POST", "/v3/maintenance/status", {})
    except NoAnswerError as error:
        return str(error)
    return status


def read_member(lab: Lab, node: Node, revision: int) -> MemberReading:
    etcd = connect_member(lab, node)
    caught_up(etcd, revision)
    header = etcd.call("POST", "/v3/maintenance/status", {})["header"]
    listed = etcd.call("POST", "/v3/cluster/member/list", {})["members"]
    hashed = etcd.call("POST", "/v3/maintenance/hashkv", {"revision": revision})
    alarms = etcd.call("POST", "/v3/maintenance/alarm", {}).get("alarms", ())
    return MemberReading(
        cluster_id=str(header["cluster_id"]),
        member_id=str(header["member_id"]),
        members=tuple(sorted((parse_listed_member(each) for each in listed), key=lambda each: each.name)),
        revision=revision,
        hash_kv=int(hashed["hash"]),
        keys=dict(read_pairs(etcd, revision)),
        alarms=tuple(f"{each['alarm']} of {each['memberID']}" for each in alarms),
    )


def caught_up(etcd: EtcdCaller, revision: int) -> None:
    """A follower applies a moment later what the leader has acknowledged."""
    limit = time.monotonic() + CATCH_UP_S
    while int(etcd.call("POST", "/v3/maintenance/status", {})["header"]["revision"]) < revision:
        if time.monotonic() > limit:
            raise NoAnswerError(f"{etcd.url} does not reach revision {revision}")
        time.sleep(0.05)


def parse_listed_member(each: dict[str, Any]) -> Listed:
    name = RANDOM_ENDING.sub("", each.get("name", ""))
    urls = tuple(each["peerURLs"]), tuple(each.get("clientURLs", ()))
    return Listed(name, str(each["ID"]), *urls, is_learner=bool(each.get("isLearner")))


def read_pairs(etcd: EtcdCaller, revision: int) -> Iterator[tuple[str, str]]:
    """Read keys and values from the member itself, not from its leader."""
    start = b"\0"
    while True:
        asked = {
            "key": encode_base64(start),
            "range_end": encode_base64(b"\0"),
            "limit": PAGE,
            "revision": revision,
            "serializable": True,
        }
        answer = etcd.call("POST", "/v3/kv/range", asked)
        for pair in answer.get("kvs", ()):
            key = b64decode(pair["key"])
            start = key + b"\0"
            yield key.decode(), hash_value(b64decode(pair.get("value", "")))
        if not answer.get("more"):
            return
