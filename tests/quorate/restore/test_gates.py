from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState, Lineage
from quorate.common.errors import NoAnswer
from quorate.inventory.machines import Kubernetes
from quorate.inventory.models import Cluster
from quorate.node.facts import effective_flags
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import DirectoryState, PathState, UnitState
from quorate.node.facts.processes import PodManifest
from quorate.restore.gates import RESTORE_GATE_IDS, RESTORE_GATES, list_configuration_differences, list_restore_gates
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.cluster.stopped_clusters import (
    CLUSTER_DOWN,
    ETCD_UNIT,
    ONE_MEMBER_LEFT,
    RESTORABLE_NODE,
    cluster_down_with,
)
from tests.support.state_changes import change_state


def shut(seen: ClusterState, tmp_path: Path) -> list[str]:
    return [gate.id for gate in list_restore_gates(inventory(tmp_path).clusters["demo"], seen, seen.manifests[-1])]


def test_stopped_cluster_closes_no_restore_gate(tmp_path: Path) -> None:
    assert shut(CLUSTER_DOWN, tmp_path) == []


AWAY = NoAnswer("no route")
OLD_TOOL = replace(RESTORABLE_NODE, tools={"/usr/local/bin/etcdutl": "3.5.9"})
FAR_AHEAD = (Lineage("op", "c0", "c1", 150_000),)
OTHER_DIR = replace(ETCD_UNIT, argv=("/usr/bin/etcd", "--data-dir", "/data"))
FORCED = replace(ETCD_UNIT, argv=(*ETCD_UNIT.argv, "--force-new-cluster"))
FLAGS = {"a": {"data-dir": LIVE, "quota-backend-bytes": "8589934592"}, "b": {"data-dir": LIVE}}
MEMBER_MOUNTED = replace(RESTORABLE_NODE, directories={LIVE: DirectoryState(LIVE, member_mounted=True)})
RECORDED = change_state(CLUSTER_DOWN, manifests=(manifest().model_copy(update={"flags": FLAGS}),))


@pytest.mark.parametrize(
    ("seen", "gates"),
    [
        (cluster_down_with(b=replace(RESTORABLE_NODE, claim="restore-0 4 1 start nodes.start")), ["claimed"]),
        (replace(CLUSTER_DOWN, reads={"a": 41}), ["quorum-healthy"]),
        (
            replace(CLUSTER_DOWN, etcd={**ONE_MEMBER_LEFT, "a": etcd_status("1", revision=1)}, reads={"a": 1}),
            ["quorum-healthy", "impostor"],
        ),
        (replace(CLUSTER_DOWN, etcd={**ONE_MEMBER_LEFT, "b": etcd_status("2", cluster_id="c2")}), ["mixed-ids"]),
        (cluster_down_with(b=AWAY, c=AWAY), ["majority-unreachable"]),
        (cluster_down_with(b=AWAY), ["node-unreachable"]),
        (
            cluster_down_with(a=replace(RESTORABLE_NODE, signs=NodeDiagnostics(absent=("/pki/peer.crt",)))),
            ["cause-not-removed"],
        ),
        (cluster_down_with(a=replace(RESTORABLE_NODE, units={"etcd.service": OTHER_DIR})), ["config-differs"]),
        (cluster_down_with(a=replace(RESTORABLE_NODE, units={})), ["config-differs"]),
        (cluster_down_with(a=replace(RESTORABLE_NODE, units={"etcd.service": FORCED})), ["config-differs"]),
        (RECORDED, ["config-differs"]),
        (cluster_down_with(a=replace(RESTORABLE_NODE, spaces={LIVE: 100 * 2**20})), ["no-space"]),
        (cluster_down_with(a=MEMBER_MOUNTED), ["layout"]),
        (cluster_down_with(a=replace(RESTORABLE_NODE, read_only=frozenset({LIVE}))), ["layout"]),
        (
            cluster_down_with(a=replace(RESTORABLE_NODE, directories={LIVE: DirectoryState("/disk", mounted=True)})),
            [],
        ),
        (cluster_down_with(a=replace(RESTORABLE_NODE, tools={})), ["no-tool"]),
        (cluster_down_with(a=OLD_TOOL), ["version"]),
        (replace(cluster_down_with(a=OLD_TOOL), lineages=FAR_AHEAD), ["version", "no-bump"]),
        (replace(CLUSTER_DOWN, lineages=FAR_AHEAD), []),
        (
            replace(CLUSTER_DOWN, etcd={**ONE_MEMBER_LEFT, "a": etcd_status("1", cluster_id="dd", leader="")}),
            ["lineage"],
        ),
        (
            replace(
                CLUSTER_DOWN, etcd={**ONE_MEMBER_LEFT, "a": etcd_status("1", leader="", alarms=(("1", "CORRUPT"),))}
            ),
            ["corrupt"],
        ),
    ],
)
def test_each_restore_gate_closes_for_its_problem(seen: ClusterState, gates: list[str], tmp_path: Path) -> None:
    assert shut(seen, tmp_path) == gates


MIB = 2**20


@pytest.mark.parametrize(
    ("kept", "message"),
    [
        ({}, f"a has 150 MiB free at {LIVE}; needed are 192 MiB at {LIVE}"),
        (
            {f"{LIVE}.before-op1": 80 * MIB, "/elsewhere.before-op1": 10**12},
            (
                f"a has 150 MiB free at {LIVE}, where earlier operations have kept {LIVE}.before-op1 (80 MiB): "
                f"if you remove all of it, there would be enough space; needed are 192 MiB at {LIVE}"
            ),
        ),
        (
            {f"{LIVE}.before-op1": 10 * MIB, f"{LIVE}.quorate-op2-g1": 20 * MIB},
            (
                f"a has 150 MiB free at {LIVE}, where earlier operations have kept {LIVE}.before-op1 (10 MiB), "
                f"{LIVE}.quorate-op2-g1 (20 MiB): if you remove all of it, only 180 MiB would be free; "
                f"needed are 192 MiB at {LIVE}"
            ),
        ),
    ],
)
def test_no_space_gate_names_needed_space_and_removable_data(
    kept: dict[str, int], message: str, tmp_path: Path
) -> None:
    seen = cluster_down_with(a=replace(RESTORABLE_NODE, spaces={LIVE: 150 * MIB}, kept=kept))
    (gate,) = list_restore_gates(inventory(tmp_path).clusters["demo"], seen, seen.manifests[-1])
    assert (gate.id, gate.evidence, gate.overridable) == ("no-space", message, False)


def test_no_space_gate_checks_separate_wal_disk(tmp_path: Path) -> None:
    seen = replace(
        CLUSTER_DOWN, nodes=dict.fromkeys("abc", replace(RESTORABLE_NODE, spaces={LIVE: 10**12, LOG: 100 * MIB}))
    )
    gates = {
        gate.id: gate.evidence
        for gate in list_restore_gates(cluster_with(tmp_path, wal_dir=LOG), seen, seen.manifests[-1])
    }
    assert f"c has 100 MiB free at {LOG}" in gates["no-space"]


LOG = "/fast/wal"


@pytest.mark.parametrize(
    ("inventory_says", "flags", "message"),
    [
        (LOG, f"--wal-dir={LOG}", ""),
        (LOG, "--wal-dir=/other", f"--wal-dir is /other, the inventory says {LOG}"),
        (LOG, "", f"--wal-dir is not set, the inventory says {LOG}"),
        (LOG, "$MORE", ""),
        (None, f"--wal-dir={LOG}", f"--wal-dir is {LOG}, which the inventory does not have"),
        (None, f"--wal-dir={LIVE}/member/wal", ""),
        (None, "", ""),
    ],
)
def test_wal_directory_must_match_between_inventory_and_etcd(
    inventory_says: str | None, flags: str, message: str, tmp_path: Path
) -> None:
    told = effective_flags.merge_flags((*ETCD_UNIT.argv, *flags.split()), {}, None, read=False)
    settings = cluster_with(tmp_path, wal_dir=inventory_says)
    runs = replace(RESTORABLE_NODE, units={"etcd.service": replace(ETCD_UNIT, merged_flags=told)}, spaces=ROOMY)
    seen = replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", runs))
    found = {gate.id: gate.evidence for gate in list_restore_gates(settings, seen, seen.manifests[-1])}
    assert found.get("config-differs", "").partition("; ")[0] == (f"a: {message}" if message else "")


def differing(settings: Cluster, unit: UnitState) -> str:
    """What the gate says of member a, whose etcd is told this."""
    node = replace(RESTORABLE_NODE, units={unit.unit: unit}, spaces=ROOMY)
    return "; ".join(list_configuration_differences(settings, settings.members[0], node, {}))


MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"


@pytest.mark.parametrize(
    ("data_dir", "message"),
    [
        ("/var/lib/etcd-from-backup", ""),
        (
            "/var/lib/etcd",
            "a: --data-dir is /var/lib/etcd-from-backup (written as /var/lib/etcd), the inventory says /var/lib/etcd",
        ),
    ],
)
def test_data_directory_of_static_pod_is_compared_by_host_path(data_dir: str, message: str, tmp_path: Path) -> None:
    """An earlier restore by hand has changed the manifest's hostPath, as many guides advise."""
    mounts = (("/var/lib/etcd", "/var/lib/etcd-from-backup"),)
    pod = PodManifest(MANIFEST, "etcd", "etcd", ("etcd", "--name=a", "--data-dir=/var/lib/etcd"), mounts)
    unit = UnitState(MANIFEST, "loaded", "active", argv=pod.argv, manifest=pod, folder="/")
    assert differing(cluster_with(tmp_path, manifest=MANIFEST, data_dir=data_dir), unit) == message


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (
            "--data-dir=default.etcd",
            "a: --data-dir is /srv/default.etcd (written as default.etcd)",
        ),
        ("--name=a", "a: --data-dir is /srv/a.etcd, the inventory says"),
        (f"--data-dir={LIVE}/../default/", ""),
        (f"--data-dir={LIVE} --wal-dir=wal", "a: --wal-dir is /srv/wal (written as wal), which"),
        (f"--data-dir={LIVE} --initial-advertise-peer-urls=https://10.0.0.1:9,https://127.0.0.1:1", ""),
        (
            f"--data-dir={LIVE} --initial-advertise-peer-urls=https://127.0.0.1:1",
            "a: --initial-advertise-peer-urls is",
        ),
    ],
)
def test_etcd_flags_are_compared_with_inventory_by_meaning(flags: str, message: str, tmp_path: Path) -> None:
    settings = cluster_with(tmp_path)
    urls = ("https://127.0.0.1:1", "https://10.0.0.1:9/")
    first = settings.members[0].model_copy(update={"peer_urls": urls})
    settings = settings.model_copy(update={"members": (first, *settings.members[1:])})
    unit = UnitState("etcd.service", "loaded", "active", argv=("/e", *flags.split()), folder="/srv")
    found = differing(settings, unit)
    assert found.startswith(message) if message else not found


def test_unreadable_start_script_refuses_restore(tmp_path: Path) -> None:
    unit = UnitState("etcd.service", "loaded", merged_flags={"unreadable": "/opt/start.sh"})
    assert (
        f"/opt/start.sh starts its etcd, whose flags cannot be read there: make sure that it uses {LIVE}"
        in differing(cluster_with(tmp_path), unit)
    )


ROOMY = {LIVE: 10**12, LOG: 10**12}


def cluster_with(tmp_path: Path, **etcd: object) -> Cluster:
    settings = inventory(tmp_path).clusters["demo"]
    return settings.model_copy(update={"etcd": settings.etcd.model_copy(update=etcd)})


def placed(device: str) -> PathState:
    return PathState("directory", "etcd:etcd", "700", device, 0)


@pytest.mark.parametrize(
    ("wal", "message"),
    [
        (DirectoryState(LOG), ""),
        (DirectoryState(LOG, mounted=True), "is a mount point"),
        (DirectoryState(f"{LIVE}/same"), ""),
        (DirectoryState(f"{LIVE}/other"), "but on another filesystem"),
        (DirectoryState("/var/lib"), "contains the data directory"),
    ],
)
def test_wal_directory_that_cannot_be_renamed_refuses_restore(
    wal: DirectoryState, message: str, tmp_path: Path
) -> None:
    paths = {LIVE: placed("1"), f"{LIVE}/same": placed("1"), f"{LIVE}/other": placed("2")}
    lies = replace(RESTORABLE_NODE, paths=paths, directories={LIVE: DirectoryState(LIVE), LOG: wal}, spaces=ROOMY)
    seen = cluster_down_with(a=lies)
    found = {
        gate.id: gate.evidence
        for gate in list_restore_gates(cluster_with(tmp_path, wal_dir=LOG), seen, seen.manifests[-1])
    }
    assert bool(message) is ("layout" in found)
    assert message in found.get("layout", "")


def test_changed_flag_gate_names_member_and_both_values(tmp_path: Path) -> None:
    (gate,) = list_restore_gates(inventory(tmp_path).clusters["demo"], RECORDED, RECORDED.manifests[-1])
    assert gate.evidence == "a: --quota-backend-bytes is not set, at the backup it was 8589934592"
    assert gate.overridable


def test_old_restore_tool_is_refused_only_for_too_many_canary_writes(tmp_path: Path) -> None:
    seen = replace(cluster_down_with(a=OLD_TOOL), lineages=FAR_AHEAD)
    evidence = list_restore_gates(inventory(tmp_path).clusters["demo"], seen, seen.manifests[-1])[-1].evidence
    assert "a has 3.5.9" in evidence
    assert "it takes 249960 canary writes to pass 150000, and 200000 are allowed" in evidence


def test_flags_of_silent_or_unrecorded_nodes_are_not_compared(tmp_path: Path) -> None:
    silent = replace(RECORDED, nodes={**RECORDED.nodes, "a": AWAY})
    assert shut(silent, tmp_path) == ["node-unreachable"]


def test_recorded_restore_links_old_and_new_cluster_id(tmp_path: Path) -> None:
    seen = replace(CLUSTER_DOWN, etcd={**ONE_MEMBER_LEFT, "a": etcd_status("1", cluster_id="dd", leader="")})
    linked = replace(seen, lineages=(Lineage("op", "c1", "dd", 10**9),))
    assert shut(linked, tmp_path) == []


def test_high_water_mark_is_highest_known_revision() -> None:
    assert CLUSTER_DOWN.high_water() == 41
    assert replace(CLUSTER_DOWN, etcd=ONE_MEMBER_LEFT | {"a": etcd_status("1", revision=77)}).high_water() == 77
    assert replace(CLUSTER_DOWN, lineages=(Lineage("op", "c0", "c1", 10**9 + 3),)).high_water() == 10**9 + 3


def test_restore_gate_ids_are_unique() -> None:
    assert len(set(RESTORE_GATE_IDS)) == len(RESTORE_GATES)


def test_refused_restore_of_healthy_cluster_names_extract_command(tmp_path: Path) -> None:
    settings, working = inventory(tmp_path).clusters["demo"], replace(CLUSTER_DOWN, reads={"a": 41})
    kubernetes = Kubernetes(kubeconfig="file:/k", api_urls=("https://127.0.0.1:6443",))
    (gate,) = list_restore_gates(
        settings.model_copy(update={"kubernetes": kubernetes}), working, working.manifests[-1]
    )
    assert "`quorate undelete`" in gate.evidence
    (gate,) = list_restore_gates(settings, working, working.manifests[-1])
    assert gate.evidence.endswith("this cluster works")
