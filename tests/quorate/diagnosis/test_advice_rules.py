"""What could be better, by what was seen: each rule says it of what is so, and of nothing else."""

import re
from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.diagnosis.cluster_size import CLUSTER_SIZES, LATENCY_LIMITS, diagnose_member_count, get_advised_size
from quorate.diagnosis.config_advice import FLAG_LIMITS
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.rules import ADVICE_RULES, collect_advice, collect_findings
from quorate.etcd.latencies import ClusterVitals, MemberLatencies
from quorate.etcd.members import ListedMember
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.probe import NodeState
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cli.command_lines import API_SERVER_UNIT, cluster_with_api_servers, node_with_flags
from tests.support.cli.pages import get_page_index
from tests.support.cluster.cluster_states import HEALTHY, NO_ANSWER, node_with_etcd
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.repository import ROOT

GIB = 2**30
QUICK = ((0.001, 99.0), (0.002, 100.0), (float("inf"), 100.0))
SLOW = ((0.1, 50.0), (0.4, 100.0), (float("inf"), 100.0))


def by_hand(**more: object) -> NodeState:
    """Units that run and start with no machine."""
    each = {"state": "active", "file_state": "disabled"} | more
    return replace(
        node_with_flags(), units={name: replace(unit, **each) for name, unit in node_with_flags().units.items()}
    )  # type: ignore[arg-type]


def nodes(**by_name: NodeState) -> ClusterState:
    return replace(HEALTHY, nodes={**dict.fromkeys("abc", node_with_flags()), **by_name})


def every(*flags: str, api: tuple[str, ...] = ()) -> ClusterState:
    return replace(HEALTHY, nodes=dict.fromkeys("abc", node_with_flags(*flags, api=api)))


def running(**versions: str) -> ClusterState:
    numbers = {"a": "1", "b": "2", "c": "3"}
    etcd = {name: etcd_status(numbers[name], version=version) for name, version in versions.items()}
    return replace(nodes(), etcd={**HEALTHY.etcd, **etcd})


def vitals(seen: ClusterState = HEALTHY, **more: object) -> ClusterState:
    return replace(seen, vitals=ClusterVitals(**more))  # type: ignore[arg-type]


def sized(cpus: int, memory_gib: float, nodes_there: int | None) -> ClusterState:
    machine = node_with_flags(cpus=cpus, memory_bytes=int(memory_gib * GIB))
    return vitals(replace(HEALTHY, nodes=dict.fromkeys("abc", machine)), nodes=nodes_there)


def ending_in(days: float, path: str = "/pki/peer.crt") -> ClusterState:
    certificate = Certificate("etcd", 0.0, 1.0 + days * 86400)
    return replace(nodes(), certificates={"b": {path: (certificate,)}})


def advice(seen: ClusterState, tmp_path: Path, names: str = "abc") -> dict[str, Finding]:
    return {
        each.id: each
        for each in collect_advice(
            DiagnosisContext("demo", cluster_with_api_servers(tmp_path, names), seen, BACKUP_TIME)
        )
    }


FLAGS: tuple[tuple[ClusterState, dict[str, str]], ...] = (
    (every("--max-watcher-per-resource=1000"), {"flag-ignored": "`max-watcher-per-resource`"}),
    (every("--feature-gates=X=true"), {}),
    (
        replace(running(a="3.5.30"), nodes=nodes(a=node_with_flags("--feature-gates=X=true")).nodes),
        {"flag-ignored": ": a"},
    ),
    (every("--experimental-initial-corrupt-check=true"), {"flag-ending": "experimental-initial-corrupt-check"}),
    (every("--discovery=https://d/1"), {"flag-ending": "3.7 does not start with these flags: discovery"}),
    (
        replace(running(a="3.7.4"), nodes=nodes(a=node_with_flags("--discovery-proxy=http://p")).nodes),
        {"flag-ignored": "`discovery-proxy`"},
    ),
    (
        replace(running(a="3.5.30"), nodes=nodes(a=node_with_flags("--enable-v2", "--proxy=off")).nodes),
        {
            "v2-keys": "keys of the v2 API are in no backup",
            "flag-ending": "3.6 does not start with these flags: enable-v2, proxy",
        },
    ),
    (
        replace(running(a="3.4.30"), nodes=nodes(a=node_with_flags("--log-package-levels=x")).nodes),
        {"flag-ending": "3.5 does not start with these flags: log-package-levels", "version-old": "3.4"},
    ),
    (every("--heartbeat-interval=100", "--election-timeout=1000"), {}),
    (every("--heartbeat-interval=250"), {"election-timeout": "1000 ms is less than 10 x heartbeat-interval 250 ms"}),
    (every("--election-timeout=5000", "--heartbeat-interval=500"), {}),
    (nodes(b=node_with_flags("--election-timeout=5000")), {"timing-differs": "b 100/5000 ms"}),
    (every("--auto-compaction-retention=8"), {"compaction-twice": "a 8, b 8, c 8"}),
    (every("--auto-compaction-retention=0"), {}),
    (every("--auto-compaction-retention=1h", api=("--etcd-compaction-interval=0",)), {}),
    (every(api=("--etcd-compaction-interval=0",)), {"compaction-none": "on a, b, c"}),
    (every("--quota-backend-bytes=8589934592"), {}),
    (every("--quota-backend-bytes=17179869184"), {"quota-large": "17179869184 on a, b, c"}),
    (nodes(c=node_with_flags("--quota-backend-bytes=4294967296")), {"quota-differs": "a unset, b unset, c 4.0 GiB"}),
    (every("--max-request-bytes=10485760"), {}),
    (every("--max-request-bytes=33554432"), {"request-large": "33554432"}),
    (every("--snapshot-count=100000"), {"snapshot-count": "100000 on a, b, c"}),
    (every("--snapshot-count=10000"), {}),
    (nodes(a=node_with_flags("--quota-backend-bytes=$QUOTA", "--heartbeat-interval=900")), {}),
)
VERSIONS: tuple[tuple[ClusterState, dict[str, str]], ...] = (
    (running(a="3.5.30", b="3.5.30", c="3.5.30"), {}),
    (running(a="3.5.21", b="3.5.30", c="3.5.30"), {"version-old": "3.5.21 on a"}),
    (running(a="3.6.4-k3s1"), {"version-old": "3.6.4-k3s1 on a"}),
    (vitals(running(a="3.5.30", b="3.5.30", c="3.5.30"), apis={"u": "1.34.1"}), {"version-kubernetes": "1.34.1"}),
    (vitals(apis={"u": "1.34.1+vendor"}), {}),
    (vitals(apis={"u": "1.99.0"}), {}),
    (vitals(apis={"u": "1.34.1", "v": "1.34.2"}), {}),
    (vitals(apis={"u": "1.33.1", "v": "1.34.2"}), {"kubernetes-skew": "1.34.2 on v; 1.33.1 on u"}),
)
SIZE: tuple[tuple[ClusterState, dict[str, str]], ...] = (
    (sized(2, 7.8, 50), {}),
    (sized(2, 4, 50), {"machine-small": "2 CPUs and 4 GiB on a, b, c"}),
    (sized(2, 4, None), {}),
    (sized(8, 32, 700), {"members-few": "3 members are few for 700 Kubernetes nodes"}),
    (vitals(members={"a": MemberLatencies(QUICK, QUICK, {"2": QUICK})}), {}),
    (vitals(members={"a": MemberLatencies(fsyncs=SLOW)}), {"fsync-slow": "a 394 ms"}),
    (vitals(members={"a": MemberLatencies(commits=SLOW)}), {"commit-slow": "a 394 ms"}),
    (vitals(members={"a": MemberLatencies(peers={"2": QUICK, "3": SLOW})}), {"peer-slow": "a 394 ms"}),
    (
        vitals(nodes(), members={"a": MemberLatencies(peers={"3": ((0.2, 1.0), (0.3, 100.0))})}),
        {"peer-slow": "299 ms", "election-distance": "a 249 ms"},
    ),
    (
        replace(HEALTHY, etcd={"a": etcd_status("1", db_bytes=GIB, db_in_use_bytes=GIB // 4)}),
        {"fragmented": "a uses 256 of 1024 MiB"},
    ),
    (ending_in(31), {}),
    (ending_in(20), {"certificate-soon": "b: /pki/peer.crt expires in 20 days"}),
    (ending_in(5), {}),
    (ending_in(-1, "/data/fixtures/peer/cert.pem"), {"certificate-soon": "cert.pem has expired"}),
)
CRON: tuple[tuple[ClusterState, dict[str, str]], ...] = (
    (nodes(b=by_hand()), {"not-enabled": f"b: etcd.service, {API_SERVER_UNIT} runs"}),
    (nodes(b=by_hand(state="inactive")), {}),
    (nodes(b=by_hand(file_state="static")), {}),
    (
        nodes(a=node_with_flags(habits=(("/etc/cron.d/etcd", "find /b -mtime +7 -delete"),))),
        {"cron-deletes": "a: /etc/cron.d/etcd deletes backups by age alone"},
    ),
    (
        nodes(a=node_with_flags(habits=(("/b.sh", "find /b -mtime +7 -exec rm"),))),
        {"cron-deletes": "a: /b.sh deletes"},
    ),
    (
        nodes(a=node_with_flags(habits=(("/b.sh", "etcdctl snapshot save"),))),
        {"cron-snapshot": "a: /b.sh also takes snapshots"},
    ),
)


@pytest.mark.parametrize(("seen", "wanted"), [*FLAGS, *VERSIONS, *SIZE, *CRON])
def test_advice_matches_observed_settings(seen: ClusterState, wanted: Mapping[str, str], tmp_path: Path) -> None:
    found = advice(seen, tmp_path)
    assert set(found) == set(wanted)
    for key, words in wanted.items():
        assert words in found[key].message
        assert found[key].level == "NOTE"
        assert found[key].evidence


@pytest.mark.parametrize(
    ("names", "message"),
    [("a", "a single member"), ("ab", "2 members tolerate"), ("abc", ""), ("abcd", "no more lost machines than 3"),
     ("abcdefgh", "8 members tolerate"), ("abcdefghi", "9 members slow down writes")],
)  # fmt: skip
def test_advice_names_useful_number_of_members(names: str, message: str, tmp_path: Path) -> None:
    listed = tuple(ListedMember(str(place), name, (), ()) for place, name in enumerate(names, 1))
    found = advice(
        replace(HEALTHY, etcd={row.name: etcd_status(row.id, members=listed) for row in listed}), tmp_path, names
    )
    assert (message in found["members"].message) if message else "members" not in found


@pytest.mark.parametrize(("count", "members"), [(0, 3), (99, 3), (499, 3), (500, 5), (5000, 5)])
def test_advised_machine_size_grows_with_number_of_nodes(count: int, members: int) -> None:
    assert get_advised_size(count).members == members
    assert [size.memory_gib for size in CLUSTER_SIZES] == sorted(size.memory_gib for size in CLUSTER_SIZES)


def test_no_advice_is_given_while_nodes_are_claimed(tmp_path: Path) -> None:
    claimed = replace(node_with_flags("--snapshot-count=100000"), claim="restore-1 4 1")
    assert advice(nodes(a=claimed), tmp_path) == {}


def test_advice_names_existing_commands_and_pages(tmp_path: Path) -> None:
    found = [each for seen, _ in (*FLAGS, *VERSIONS, *SIZE, *CRON) for each in advice(seen, tmp_path).values()]
    pages = {str(each.advice) for each in found if str(each.advice).startswith("quorate page ")}
    assert pages
    pages |= {str(limit.page) for limit in FLAG_LIMITS if limit.page}
    names = {page.removeprefix("quorate page ").split()[0] for page in pages}
    assert names - {each.id for each in found} <= set(get_page_index().pages)
    assert all((ROOT / f"runbooks/alerts/{mark.alert}.md").exists() for mark in LATENCY_LIMITS)
    assert all(re.match(r"(quorate|ssh)", str(each.advice)) for each in found)
    assert len(ADVICE_RULES) == len(set(ADVICE_RULES))


SERIOUS = (
    (running(a="3.5.30"), {"version-skew": "3.6.14 on b, c; 3.5.30 on a"}),
    (running(a="3.5.1", b="3.5.1", c="3.5.1"), {"version-corrupts": "3.5.1 on a, b, c"}),
    (nodes(b=node_with_flags("--force-new-cluster")), {"force-new-cluster": "b: etcd runs with"}),
    (nodes(b=node_with_flags("--force-new-cluster=false")), {}),
    (nodes(b=node_with_flags("--unsafe-no-fsync=true")), {"unsafe-no-fsync": "b: etcd runs with"}),
    (nodes(b=node_with_flags(spaces={LIVE: 100 << 20})), {"disk-low": "b: only 100 MiB are free"}),
    (nodes(b=node_with_flags(spaces={LIVE: 10 * GIB})), {}),
    (
        replace(
            nodes(),
            etcd={**HEALTHY.etcd, "a": etcd_status("1", revision=20_100, raft_index=20_109, raft_applied=20_109)},
        ),
        {"member-behind": "is 20059 revisions behind"},
    ),
)


@pytest.mark.parametrize(("seen", "wanted"), SERIOUS)
def test_risk_of_data_loss_is_a_warning_not_advice(
    seen: ClusterState, wanted: Mapping[str, str], tmp_path: Path
) -> None:
    found = {
        each.id: each
        for each in collect_findings(
            DiagnosisContext("demo", cluster_with_api_servers(tmp_path), seen, BACKUP_TIME + timedelta(minutes=1))
        )
    }
    assert set(found) == set(wanted)
    assert all(words in found[key].message and found[key].level == "WARN" for key, words in wanted.items())


def test_full_disk_of_a_running_member_is_a_failure_that_names_the_kept_data(tmp_path):
    seen = nodes(b=node_with_flags(spaces={LIVE: 11 << 20}, kept={f"{LIVE}.before-restore-1": 140 << 20}))
    context = DiagnosisContext("demo", cluster_with_api_servers(tmp_path), seen, BACKUP_TIME + timedelta(minutes=1))
    (finding,) = (each for each in collect_findings(context) if each.id == "disk-low")
    assert (finding.level, str(finding.advice.then)) == ("FAIL", "quorate tidy demo --older-than 1m")
    assert "140 MiB" in finding.advice.comment


def test_unknown_etcd_flag_is_reported_as_cause_of_failed_start(tmp_path: Path) -> None:
    silent = {**HEALTHY.etcd, "b": NO_ANSWER}
    unit = replace(node_with_flags("--experimental-compression=true").units["etcd.service"], state="failed", pid=0)
    seen = replace(nodes(b=replace(node_with_flags(), units={"etcd.service": unit})), etcd=silent)
    (cause,) = find_outage_causes(cluster_with_api_servers(tmp_path), seen)
    assert (cause.member, cause.id) == ("b", "flag")
    assert "etcd does not start, since it has no flag --experimental-compression" in cause.what
    ignored = replace(unit, argv=("/usr/bin/etcd",), merged_flags={"experimental-compression": "true"})
    assert (
        find_outage_causes(
            cluster_with_api_servers(tmp_path), replace(seen, nodes={**seen.nodes, "b": node_with_etcd()})
        )
        == ()
    )
    only_told = replace(seen, nodes={**seen.nodes, "b": replace(node_with_flags(), units={"etcd.service": ignored})})
    assert find_outage_causes(cluster_with_api_servers(tmp_path), only_told) == ()


def test_nearly_used_quota_is_a_failure_finding(tmp_path: Path) -> None:
    def level(part: float) -> list[str]:
        etcd = etcd_status("1", db_bytes=int(part * GIB), quota_bytes=GIB)
        seen = replace(HEALTHY, etcd={**HEALTHY.etcd, "a": etcd})
        return [
            each.level
            for each in collect_findings(
                DiagnosisContext("demo", cluster_with_api_servers(tmp_path), seen, BACKUP_TIME)
            )
            if each.id == "quota"
        ]

    assert [level(part) for part in (0.5, 0.85, 0.96)] == [[], ["WARN"], ["FAIL"]]


@pytest.mark.parametrize(("policy", "source"), [({}, "a backup"), ({"continuous": {}}, "the change log")])
def test_single_member_loses_what_its_kind_of_backup_lacks(policy, source, tmp_path):
    settings = cluster_with_api_servers(tmp_path, "a")
    settings = settings.model_copy(update={"backup": settings.backup.model_validate({"store": "here", **policy})})
    (finding,) = diagnose_member_count(DiagnosisContext("demo", settings, HEALTHY, BACKUP_TIME))
    assert finding.evidence.endswith(f"not yet in {source} is lost")
