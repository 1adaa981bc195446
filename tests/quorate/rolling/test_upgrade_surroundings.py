"""What `upgrade` does about what surrounds the members: a second etcd, kubeadm, a container, an enabled downgrade."""

from dataclasses import replace
from typing import Any

import pytest
import yaml

from quorate.cluster.comparison.observations import Kind
from quorate.common.errors import NoAnswer, Refusal
from quorate.engine.options import UpgradeOptions, UpgradeTarget
from quorate.engine.plan import Plan
from quorate.node.facts.probe import UnitState
from quorate.node.facts.processes import PodManifest
from quorate.node.programs.etcd_release import ReleaseProgram
from quorate.node.tls.leaf_files import OtherEtcd
from quorate.rolling.upgrade import list_followups, list_v2_steps, plan_upgrade
from quorate.rolling.upgrade_gates import (
    ProgramUser,
    SharedProgram,
    UpgradeContext,
    check_image_name,
    check_kubeadm_flags,
    check_programs,
)
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.rolling.rolling_states import (
    ETCD_UNIT,
    etcd_node,
    first_commit,
    observe,
    refused,
    request,
    row,
    settings,
    step_keys,
    url,
)
from worker.service.doctor.credentials import judge_etcd_pin

PROGRAM, EVENTS, MANIFEST = "/usr/local/bin/etcd", "etcd-events.service", "/etc/kubernetes/manifests/etcd.yaml"


def plan(present: str, target: str, state: dict[str, Any] | None = None, **surveyed: Any) -> Plan:
    asked = request(settings(sandbox={"host": "10.0.2.1"}), UpgradeOptions(UpgradeTarget(target, "/release")))
    seen = observe(version=present, **(state or {}))
    return plan_upgrade(UpgradeContext(asked, seen, {}, programs=(ReleaseProgram("etcd", 1, "ff"),), **surveyed))


def share_with_events(versions: dict[str, str], members: str = "3.5.33", *arguments: str) -> SharedProgram:
    """Return a second cluster with these versions by node."""
    others = {name: OtherEtcd(name, EVENTS, url(name, 2383), url(name, 2382)) for name in versions}
    unit, rows = UnitState(EVENTS, argv=(PROGRAM, *arguments)), tuple(map(row, versions))
    return SharedProgram(
        tuple(ProgramUser(name, EVENTS, PROGRAM, other, unit) for name, other in others.items()),
        {
            other: etcd_status(name, cluster_id="e0", version=versions[name], members=rows)
            for name, other in others.items()
        },
        dict.fromkeys("abc", members),
    )


AS_MEMBERS = dict.fromkeys("abc", "3.5.33")


def test_second_etcd_on_the_same_program_is_restarted_with_each_member() -> None:
    made = plan("3.5.33", "3.6.14", shared=share_with_events(AS_MEMBERS))
    assert refused(made) == []
    for key in ("restart:a", "version"):
        assert [(each.node, each.cluster_id) for each in made.get_step(key).detail.other_etcds] == [
            (name, "e0") for name in "abc"
        ]
    assert f"{EVENTS} changes its version too, without a backup or a rehearsal of its data" in made.losses


def test_node_whose_second_etcd_alone_was_left_behind_is_restarted_again() -> None:
    shared = share_with_events({"a": "3.6.4", "b": "3.6.14", "c": "3.6.4"}, "3.6.4")
    seen = observe(version="3.6.14")
    seen = replace(seen, etcd=seen.etcd | {"c": replace(seen.etcd["c"], version="3.6.4")})
    case = UpgradeContext(request(settings(), UpgradeOptions(UpgradeTarget("3.6.14"))), seen, {}, shared=shared)
    assert case.changing == ("a", "c")


def silence(shared: SharedProgram) -> SharedProgram:
    return replace(shared, statuses=dict.fromkeys(shared.statuses, NoAnswer("refused")))


@pytest.mark.parametrize(
    ("shared", "reason"),
    [
        (SharedProgram((ProgramUser("a", EVENTS, PROGRAM),)), "Quorate does not restart it"),
        (silence(share_with_events(AS_MEMBERS)), "it serves no read to Quorate"),
        (share_with_events({"a": "3.5.33"}), "its cluster has no member on b, c"),
        (share_with_events(dict.fromkeys("abc", "3.4.23")), "its cluster has another version, 3.4.23"),
    ],
)
def test_other_user_of_the_program_is_refused_by_its_name_and_announced(shared: SharedProgram, reason: str) -> None:
    made = plan("3.5.33", "3.6.14", shared=shared)
    (gate,) = made.refusals
    assert (gate.id, gate.overridable) == ("shared-program", True)
    assert gate.evidence.startswith(f"{EVENTS} on a runs {PROGRAM} too, and {reason}")
    assert made.get_step("restart:a").detail.other_etcds == ()
    assert (Kind.FILE_USER, "a", EVENTS) in {(each.kind, each.node, each.name) for each in made.announced}


def test_argument_that_would_stop_the_second_etcd_is_refused() -> None:
    (gate,) = plan("3.5.33", "3.6.14", shared=share_with_events(AS_MEMBERS, "3.5.33", "--enable-v2")).refusals
    assert gate.evidence.startswith(f"--enable-v2 on a ({EVENTS}), b")


def test_etcd_in_a_container_under_a_unit_is_refused() -> None:
    node = replace(etcd_node("b"), runtimes={ETCD_UNIT: "docker"})
    with pytest.raises(Refusal, match="starts etcd in a container of docker"):
        plan("3.6.4", "3.6.14", {"nodes": {"b": node}})


def test_enabled_downgrade_is_cancelled_although_no_program_changes() -> None:
    made = plan("3.6.14", "3.6.14", {"downgrade_target": "3.5.0"})
    assert refused(made) == []
    assert (step_keys(made, "restart", "cancel", "version"), first_commit(made)) == (["cancel", "version"], "cancel")


@pytest.mark.parametrize(
    ("target", "steps", "gates"),
    [
        ("3.6.14", ["restart:c", "cancel"], []),
        ("3.5.33", ["downgrade", "restart:c"], []),
        ("3.7.1", ["restart:c", "cancel"], ["version-path", "patch-level"]),
    ],
)
def test_enabled_downgrade_is_ended_or_finished_and_no_minor_version_is_skipped(target, steps, gates) -> None:
    made = plan("3.6.4", target, {"downgrade_target": "3.5.0"})
    assert [key for key in step_keys(made, "downgrade", "restart", "cancel") if key[-2:] not in {":a", ":b"}] == steps
    assert refused(made) == gates


def test_member_that_skips_etcds_check_of_v2_keys_is_not_checked() -> None:
    skipping = etcd_node("b", flags=("--v2-deprecation=write-only-skip-check",))
    made = plan("3.5.33", "3.6.14", {"nodes": {"b": skipping}})
    assert step_keys(made, "v2-content") == ["v2-content:a", "v2-content:c"]


def test_way_back_to_3_4_without_a_loss_is_named() -> None:
    assert "--next-cluster-version-compatible" in plan("3.5.33", "3.4.45").refusals[0].evidence


def test_plan_shows_the_hash_that_etcd_publishes() -> None:
    changes = plan("3.6.4", "3.6.14", archive_sha256="abc").changes
    assert "/release has sha256 abc; compare it with etcd's SHA256SUMS" in changes


def format_record(kubernetes: str, **local: object) -> str:
    return yaml.safe_dump({"kubernetesVersion": f"v{kubernetes}", "etcd": {"local": local}})


def build_kubeadm_case(record: str, version: str, image: str = "", *, containerd: bool = True) -> UpgradeContext:
    present = "example.com/etcd:3.5.30-0"
    unit = UnitState(MANIFEST, manifest=PodManifest(MANIFEST, "etcd", "etcd", ("etcd",), image=present))
    node = replace(etcd_node("a"), units={MANIFEST: unit}, images=frozenset([present] * containerd))
    cluster = settings("a", etcd={"data_dir": LIVE, "manifest": MANIFEST})
    asked = request(cluster, UpgradeOptions(UpgradeTarget(version, image=image)))
    return UpgradeContext(asked, observe("a", nodes={"a": node}, version="3.5.30"), {}, kubeadm_config=record)


@pytest.mark.parametrize(
    ("record", "version", "reason"),
    [
        (format_record("1.33.4"), "3.6.14", ""),
        (format_record("1.34.2"), "3.7.1", ""),
        (format_record("1.35.0"), "3.5.33", ""),
        (format_record("1.33.4"), "3.7.1", "kubeadm 1.33 sets --experimental-initial-corrupt-check"),
        (format_record("1.36.0"), "3.5.33", "kubeadm 1.36 sets --feature-gates"),
        (format_record("1.34.2", extraArgs={"enable-v2": "false"}), "3.6.14", "kubeadm-config sets --enable-v2"),
    ],
)
def test_version_that_kubeadm_could_not_start_is_refused(record: str, version: str, reason: str) -> None:
    evidence = check_kubeadm_flags(build_kubeadm_case(record, version))
    assert (bool(evidence), reason in evidence) == (bool(reason), True)


@pytest.mark.parametrize(
    ("image", "fits"),
    [("", True), ("example.com:5000/x/etcd:v3.6.14@sha256:ff", True), ("example.com/coreos-etcd:3.6.14", False)],
)
def test_image_needs_the_name_that_kubeadm_gives_it(image: str, fits: bool) -> None:
    assert (check_image_name(build_kubeadm_case(format_record("1.34.2"), "3.6.14", image)) == "") == fits


def test_node_without_containerd_is_refused() -> None:
    assert check_programs(build_kubeadm_case("", "3.6.14")) == ""
    assert "only with containerd" in check_programs(build_kubeadm_case("", "3.6.14", containerd=False))


def test_v2_keys_are_looked_for_with_the_present_image() -> None:
    (step,) = list_v2_steps(build_kubeadm_case("", "3.6.14"))
    assert step.detail.release.image == "example.com/etcd:3.5.30-0"


@pytest.mark.parametrize(
    ("kubernetes", "effect"), [("1.33.4", "no longer upgrades etcd"), ("1.35.1", "the next minor upgrade fails")]
)
def test_pinned_tag_is_left_to_a_person_and_noted_by_doctor(kubernetes: str, effect: str) -> None:
    (followup,) = list_followups(build_kubeadm_case(format_record(kubernetes), "3.5.33"))
    (check,) = judge_etcd_pin("demo", format_record(kubernetes, imageTag="3.5.33-0"))
    assert (check.state, effect in check.evidence, followup.startswith(check.evidence)) == ("NOTE", True, True)


def test_doctor_fails_only_for_a_pin_that_kubeadm_cannot_start() -> None:
    assert [each.state for each in judge_etcd_pin("demo", format_record("1.33.4", imageTag="v3.7.1"))] == ["FAIL"]
    assert list(judge_etcd_pin("demo", format_record("1.33.4"))) == []
