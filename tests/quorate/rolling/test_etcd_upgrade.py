"""What `upgrade` plans, when it refuses, and which releases it reads."""

import hashlib
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from activities.adapters.local.release_files import LocalReleases
from quorate.common.errors import BadInput, Refusal
from quorate.engine.options import UpgradeOptions, UpgradeTarget
from quorate.engine.plan import HoldChoice, Plan
from quorate.kubernetes.kubeadm import set_etcd_image
from quorate.node.facts.probe import NodeState
from quorate.node.flags.flag_edit import format_variable
from quorate.node.programs.etcd_release import ReleaseProgram, derive_image, list_rehearsal_flags
from quorate.rolling.upgrade import plan_upgrade
from quorate.rolling.upgrade_gates import UpgradeContext
from tests.support.rolling.rolling_states import (
    etcd_node,
    first_commit,
    observe,
    refused,
    request,
    settings,
    step_keys,
)
from worker.service.operations.requests import check_upgrade_target

WITH_SANDBOX = settings(sandbox={"host": "10.0.2.1"})


def plan(present: str, target: str, *, cluster=WITH_SANDBOX, first: str = "", auth: bool = False, **state) -> Plan:
    seen = observe(version=present, **state)
    seen = replace(seen, etcd=seen.etcd | {"a": replace(seen.etcd["a"], version=first or present)})
    asked = request(cluster, UpgradeOptions(UpgradeTarget(target, "/release")))
    return plan_upgrade(
        UpgradeContext(asked, seen, {}, programs=(ReleaseProgram("etcd", 1, "ff"),), auth_enabled=auth)
    )


@pytest.mark.parametrize(
    ("present", "target", "before", "commit"),
    [
        ("3.4.23", "3.5.33", ["rehearse"], "restart:c"),
        ("3.5.33", "3.6.14", ["v2-content:a", "v2-content:b", "v2-content:c", "rehearse"], "restart:c"),
        ("3.6.14", "3.7.1", ["rehearse"], "restart:c"),
        ("3.6.4", "3.6.14", ["rehearse"], "release"),
        ("3.6.14", "3.5.33", ["downgrade"], "restart:c"),
    ],
)
def test_only_the_last_member_of_a_minor_version_cannot_be_undone(present, target, before, commit) -> None:
    made = plan(present, target)
    assert (refused(made), first_commit(made), made.recent_backup) == ([], commit, "")
    assert step_keys(made, "v2-content", "rehearse", "downgrade", "restart") == [
        *before,
        "restart:a",
        "restart:b",
        "restart:c",
    ]
    assert HoldChoice.ROLLBACK not in made.list_hold_choices(made.get_step(commit))


def test_upgrade_that_has_stopped_halfway_is_finished_or_taken_back() -> None:
    on, back = (plan("3.5.33", target, first="3.6.14") for target in ("3.6.14", "3.5.33"))
    assert (refused(on), step_keys(on, "restart")) == ([], ["restart:b", "restart:c"])
    assert (refused(back), step_keys(back, "downgrade", "restart")) == ([], ["restart:a"])


@pytest.mark.parametrize(
    ("gate", "versions", "more"),
    [
        ("version-path", ("3.5.33", "3.7.1"), {}),
        ("version-path", ("3.7.1", "3.8.0"), {}),
        ("version-skew", ("3.6.14", "3.5.33"), {"first": "3.7.1"}),
        ("no-downgrade", ("3.5.33", "3.4.45"), {}),
        ("patch-level", ("3.5.31", "3.6.14"), {}),
        ("patch-level", ("3.6.10", "3.7.1"), {}),
        ("known-bad", ("3.4.45", "3.5.2"), {}),
        ("auth-rolling", ("3.4.45", "3.5.33"), {"auth": True}),
        ("flags", ("3.5.33", "3.6.14"), {"nodes": {"b": etcd_node("b", flags=("--enable-v2",))}}),
        ("flags", ("3.6.14", "3.5.33"), {"nodes": {"b": etcd_node("b", flags=("--feature-gates=A=true",))}}),
        ("no-program", ("3.6.4", "3.6.14"), {"nodes": {"b": etcd_node("b", argv=("/usr/bin/docker", "run"))}}),
        ("no-room", ("3.6.4", "3.6.14"), {"nodes": {"b": replace(etcd_node("b"), spaces={"/var/lib/quorate": 9})}}),
        ("member-down", ("3.6.4", "3.6.14"), {"down": "c"}),
        ("no-rehearsal", ("3.6.4", "3.6.14"), {"cluster": settings()}),
    ],
)
def test_upgrade_is_refused_by_one_gate(gate, versions, more) -> None:
    assert refused(plan(*versions, **more)) == [gate]


def nodes_with_settings(flags: dict[str, str], *arguments: str) -> dict[str, NodeState]:
    return {name: etcd_node(name, flags=arguments, merged_flags=flags) for name in "abc"}


@pytest.mark.parametrize(
    ("versions", "flags", "written"),
    [
        (("3.5.33", "3.6.14"), {"proxy": "off"}, "ETCD_PROXY in the variables of etcd.service"),
        (
            ("3.5.33", "3.6.14"),
            {"config-file": "/e.yml", "proxy-failure-wait": "5"},
            "`proxy-failure-wait` in /e.yml",
        ),
        (("3.5.33", "3.6.14"), {"config-file": "/e.yml", "enable-v2": "false"}, "`enable-v2` in /e.yml"),
        (("3.6.14", "3.7.1"), {"config-file": "/e.yml", "discovery": "https://d/secret"}, "`discovery` in /e.yml"),
    ],
)
def test_setting_without_effect_is_only_named(versions, flags, written) -> None:
    made = plan(*versions, nodes=nodes_with_settings(flags))
    assert refused(made) == []
    assert made.changes[-1].startswith(f"{written} on a, b, c: etcd has removed it")
    assert "secret" not in str(made.changes)


@pytest.mark.parametrize(
    ("versions", "flags"),
    [
        (("3.5.33", "3.6.14"), {"enable-v2": "true"}),
        (("3.6.14", "3.7.1"), {"experimental-initial-corrupt-check": "True"}),
        (("3.6.14", "3.7.1"), {"experimental-txn-mode-write-with-shared-buffer": "false"}),
        (("3.6.14", "3.5.33"), {"watch-progress-notify-interval": "5s"}),
    ],
)
def test_variable_that_would_lose_its_effect_needs_an_override_and_is_a_loss(versions, flags) -> None:
    made = plan(*versions, nodes=nodes_with_settings(flags))
    assert [(gate.id, gate.overridable) for gate in made.refusals] == [("settings-ignored", True)]
    assert made.losses[-1].startswith(f"the effect of {format_variable(*flags)} in ")


def test_argument_beside_a_configuration_file_still_stops_etcd() -> None:
    made = plan("3.5.33", "3.6.14", nodes=nodes_with_settings({"config-file": "/e.yml"}, "--proxy=off"))
    assert [(gate.id, gate.overridable) for gate in made.refusals] == [("flags", False)]


def test_upgrade_to_the_present_version_is_refused() -> None:
    with pytest.raises(Refusal, match="nothing to do"):
        plan("3.6.14", "3.6.14")


@pytest.mark.parametrize(
    ("version", "release", "image", "error"),
    [
        ("3.6", "x", "", "all three numbers"),
        ("v3.6.1", "", "", "give --release"),
        ("3.6.1", "x", "etcd:1", "no --image"),
    ],
)
def test_options_that_do_not_fit_are_bad_input(version, release, image, error) -> None:
    with pytest.raises(BadInput, match=error):
        check_upgrade_target(UpgradeTarget(version, release, image), "demo", settings())


@pytest.mark.parametrize(
    ("present", "derived"),
    [
        ("example.com/etcd:3.5.21-1", "example.com/etcd:3.6.14-0"),
        ("example.com:5000/etcd:v3.5.21-arm64@sha256:ff", "example.com:5000/etcd:v3.6.14-arm64"),
        ("example.com/etcd:latest", ""),
    ],
)
def test_new_image_has_the_repository_and_style_of_the_present_one(present: str, derived: str) -> None:
    assert derive_image(present, "3.6.14") == derived


def test_kubeadm_learns_the_repository_of_an_image_only_if_it_is_another() -> None:
    config = "imageRepository: one.example\netcd: {local: {dataDir: /d}}"
    same, other = (
        yaml.safe_load(set_etcd_image(config, f"{each}.example/etcd:1"))["etcd"]["local"] for each in ("one", "two")
    )
    assert same == {"dataDir": "/d", "imageTag": "1"}
    assert other == same | {"imageRepository": "two.example"}


def test_rehearsal_takes_no_flag_that_names_a_machine_or_a_file() -> None:
    flags = {
        "name": "a",
        "listen-metrics-urls": "x",
        "initial-cluster-state": "new",
        "client-cert-auth": "true",
        "snapshot-count": "9",
    }
    assert list_rehearsal_flags(flags) == ("--snapshot-count=9",)


@pytest.fixture
def unpacked(tmp_path: Path) -> Path:
    folder = tmp_path / "etcd-v3.6.14-linux-amd64"
    folder.mkdir()
    for name in ("etcd", "etcdutl", "README.md"):
        (folder / name).write_text(name * 1000)
    return folder


@pytest.mark.parametrize("packing", ["", "gz", "xz"])
def test_archive_has_the_programs_of_its_directory_and_half_of_it_is_bad_input(unpacked: Path, packing: str) -> None:
    archive, releases = unpacked.with_name("release"), LocalReleases()
    with tarfile.open(archive, f"w:{packing}") as packed:
        packed.add(unpacked, unpacked.name)
    programs = releases.list_programs(str(archive))
    assert programs == releases.list_programs(str(unpacked))
    assert [b"".join(releases.read_program(str(archive), each)) for each in programs] == [
        b"etcd" * 1000,
        b"etcdutl" * 1000,
    ]
    assert releases.hash_archive(str(archive)) == hashlib.sha256(archive.read_bytes()).hexdigest()
    assert releases.hash_archive(str(unpacked)) == ""
    archive.write_bytes(archive.read_bytes()[: archive.stat().st_size // 2])
    with pytest.raises(BadInput):
        releases.list_programs(str(archive))


def test_program_that_was_changed_after_the_approval_is_not_sent(unpacked: Path) -> None:
    approved = LocalReleases().list_programs(str(unpacked))[0]
    (unpacked / "etcd").write_text("another")
    with pytest.raises(BadInput, match="no longer has"):
        LocalReleases().read_program(str(unpacked), approved)
