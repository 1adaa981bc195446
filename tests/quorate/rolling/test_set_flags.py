"""What `set-flags` takes, where it writes it, and when it refuses."""

import os
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from quorate.common.errors import BadInput, Refusal
from quorate.engine.options import FlagOptions
from quorate.etcd.defragmentation import choose_larger_quota
from quorate.etcd.tunable_flags import parse_assignments
from quorate.kubernetes.kubeadm import RunningImages, correct_etcd_arguments, read_etcd_arguments, set_etcd_arguments
from quorate.node.facts.file_listing import parse_file_listing
from quorate.node.facts.probe import UnitState
from quorate.node.flags.flag_edit import (
    build_added_path_query,
    build_config_listing,
    build_newer_file_query,
    find_config_path,
    find_installer,
    plan_changes,
)
from quorate.rolling.set_flags import FlagsContext, plan_set_flags
from tests.support.cluster.demo_cluster import LIVE
from tests.support.rolling.rolling_states import (
    etcd_node,
    first_commit,
    observe,
    refused,
    request,
    settings,
    step_keys,
    unit_files,
)

GIB, QUOTA = 1 << 30, "quota-backend-bytes"
FULL = {"alarms": (("a", "NOSPACE"),), "db_bytes": 2 * GIB, "quota_bytes": 2 * GIB}


def plan(*words, flags=(), free_bytes=100 * GIB, shown=None, **status):
    nodes = {name: replace(etcd_node(name, flags=flags), spaces={LIVE: free_bytes}) for name in "abc"}
    seen, asked = observe(nodes=nodes, **status), request(settings(), FlagOptions(parse_assignments(words)))
    return plan_set_flags(FlagsContext(replace(asked, shown=shown), seen, {}, unit_files(seen)))


@pytest.mark.parametrize(
    ("word", "parsed"),
    [
        ("quota-backend-bytes=8GiB", (QUOTA, "8589934592")),
        ("--max-request-bytes=1.5MiB", ("max-request-bytes", "1572864")),
        ("election-timeout=2.5s", ("election-timeout", "2500")),
        ("experimental-corrupt-check-time=0", ("corrupt-check-time", "0s")),
        ("log-level=WARN", ("log-level", "warn")),
    ],
)
def test_value_is_written_as_etcd_takes_it(word, parsed):
    assert parse_assignments([word]) == (parsed,)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("quota-backend-byte=1", "did you mean quota-backend-bytes"),
        ("force-new-cluster=true", "does not know the flag"),
        ("quota-backend-bytes=8GB", "such as 8GiB"),
        ("quota-backend-bytes=0", "above 0"),
        ("snapshot-count=1.5", "whole number"),
        ("snapshot-count", "write snapshot-count=VALUE"),
        ("max-request-bytes=10", "from 1.5MiB"),
        ("max-txn-ops=1", "at least 128"),
        ("election-timeout=51s", "to 50s"),
        ("auto-compaction-retention=1d", "such as 1h"),
        ("compact-hash-check-time=0s", "above 0"),
        ("log-level=$(reboot)", "one of debug"),
        ("log-level=info log-level=warn", "twice"),
    ],
)
def test_bad_assignment_is_named(words, message):
    with pytest.raises(BadInput, match=message):
        parse_assignments(words.split())


def test_plan_has_the_leader_last_and_the_difference_of_each_file():
    made = plan(f"{QUOTA}=8GiB", "log-level=warn", flags=(f"--{QUOTA}=4096", "--auth-token=secret"))
    assert step_keys(made, "restart") == ["restart:b", "restart:c", "restart:a"]
    assert made.changes == (
        "/etc/etcd.service on b, c, a",
        f"  - --{QUOTA}=4096",
        f"  + --{QUOTA}=8589934592",
        "  + --log-level=warn",
    )


def test_approved_order_stays_when_another_member_leads():
    shown = plan("log-level=warn").chosen
    assert plan("log-level=warn", leader="b", shown=shown).chosen.digest() == shown.digest()


@pytest.mark.parametrize(
    ("words", "state", "gates"),
    [
        ("heartbeat-interval=201", {}, ["timeouts"]),
        ("heartbeat-interval=201", {"flags": ("--election-timeout=5000",)}, []),
        ("election-timeout=1s", {"flags": ("--heartbeat-interval=250",)}, ["timeouts"]),
        ("compact-hash-check-enabled=true", {"version": "3.4.23"}, ["flag-value"]),
        ("auto-compaction-retention=1000", {}, ["flag-value"]),
        ("auto-compaction-retention=1000 auto-compaction-mode=revision", {}, []),
        ("auto-compaction-mode=revision", {"flags": ("--auto-compaction-retention=1h",)}, ["flag-value"]),
        ("auto-compaction-mode=revision", {"flags": ("--auto-compaction-retention=8",)}, ["flag-value"]),
        (f"{QUOTA}=1GiB", {"db_bytes": GIB}, ["quota-small"]),
        (f"{QUOTA}=8GiB", {"free_bytes": 7 * GIB}, ["quota-beyond-disk"]),
        (f"{QUOTA}=1GiB", {"free_bytes": 1}, []),
        ("log-level=warn", FULL, ["quota-small"]),
        (f"{QUOTA}=4GiB", FULL, []),
        ("log-level=warn", {"down": "c"}, ["member-down"]),
    ],
)
def test_gates(words, state, gates):
    assert refused(plan(*words.split(), **state)) == gates


def test_alarm_is_cleared_after_the_last_restart_which_can_be_undone():
    made = plan(f"{QUOTA}=4GiB", **FULL)
    assert (step_keys(made, "restart", "disarm")[-1], first_commit(made)) == ("disarm", "disarm")


def test_members_that_have_the_value_are_not_restarted():
    with pytest.raises(Refusal, match="nothing to do"):
        plan("auto-compaction-retention=60m", flags=("--auto-compaction-retention=1h",))


@pytest.mark.parametrize(
    ("version", "flags", "added"),
    [
        ("3.5.33", (), "--experimental-initial-corrupt-check=false"),
        ("3.6.14", ("--experimental-initial-corrupt-check",), "--experimental-initial-corrupt-check=false"),
        ("3.6.14", ("--feature-gates=A=true",), "--feature-gates=A=true,InitialCorruptCheck=false"),
    ],
)
def test_flag_has_the_name_that_the_member_takes(version, flags, added):
    assert plan("initial-corrupt-check=false", version=version, flags=flags).changes[-1] == f"  + {added}"


@pytest.mark.parametrize(
    ("flag", "before", "after"),
    [
        ("check", "etcd --check --name a", "etcd --check=5 --name a"),
        ("check", "  - --check\n  - --name=a\n", "  - --check=5\n  - --name=a\n"),
        ("check", '["--check", "--name=a"]', '["--check=5", "--name=a"]'),
        ("check", "etcd --check-time=1 --check \\\n --name a", "etcd --check-time=1 --check=5 \\\n --name a"),
        ("check", "name: a\ncheck:\n", "name: a\ncheck: 5\n"),
        (
            "check",
            "Environment=ETCD_NAME=a \\\n  ETCD_DATA_DIR=/d\n",
            "Environment=ETCD_NAME=a \\\n  ETCD_CHECK=5 \\\n  ETCD_DATA_DIR=/d\n",
        ),
        ("check", 'ETCD_CHECK=""\nETCD_NAME=a\n', 'ETCD_CHECK="5"\nETCD_NAME=a\n'),
        ("auto-compaction-retention", "auto-compaction-retention: 1h\n", 'auto-compaction-retention: "5"\n'),
        ("auto-compaction-retention", "auto-compaction-retention: '1h'\n", "auto-compaction-retention: '5'\n"),
    ],
)
def test_value_is_set_in_the_form_of_its_file(flag, before, after):
    assert plan_changes({"/f": before}, {flag: "5"}, running={}).apply({"/f": before}) == {"/f": after}


@pytest.mark.parametrize("text", ["etcd --name a", "etcd --name a --check=$((8 * 1024))"])
def test_flag_from_an_unknown_place_or_from_a_computation_has_no_file(text):
    assert plan_changes({"/f": text}, {"check": "5"}, running={"check": "8192"}).files == ()


def test_new_flag_has_no_place_in_a_list_on_one_line():
    assert (
        plan_changes({"/f": 'command: ["etcd", "--name=a", "--data-dir=/d"]'}, {"check": "5"}, running={}).files == ()
    )


@pytest.mark.parametrize(("changed_s", "printed"), [(-86400, ""), (60, "newer\n")])
def test_configuration_file_that_is_newer_than_the_process_is_noticed(changed_s, printed, tmp_path):
    (tmp_path / "etcd.yaml").touch()
    os.utime(tmp_path / "etcd.yaml", (time.time() + changed_s,) * 2)
    query = build_newer_file_query(
        UnitState("etcd", pid=os.getpid(), merged_flags={"config-file": f"{tmp_path}/etcd.yaml"})
    )
    assert subprocess.check_output(query.argv, text=True) == printed


def test_k3s_gets_only_the_entries_that_reach_its_etcd():
    texts = {
        "/c": "etcd-arg:\n- snapshot-count=1\n",
        "/c.d/a": "kubelet-arg:\n  - feature-gates=K=true\n"
        "etcd-arg:\n  # - log-level=info\n  - 'feature-gates=A=true,B=false'\n",
        "/c.d/b": 'etcd-arg+: ["max-txn-ops=1", election-timeout=2]\n',
        "/k3s.service": "ExecStart=k3s server \\\n\t'--etcd-arg' \\\n\t'heartbeat-interval=3' \\\n\t'--token=x'\n",
    }
    flags = dict.fromkeys(
        ("snapshot-count", "feature-gates", "log-level", "election-timeout", "heartbeat-interval"), "9"
    )
    edit = plan_changes(texts, flags, running=flags, added_file="/c.d/z")
    edited = edit.apply(texts)
    assert edit.files == ("/c.d/a", "/c.d/b", "/k3s.service", "/c.d/z")
    assert edited["/c.d/a"] == texts["/c.d/a"].replace("A=true,B=false", "9")
    assert edited["/c.d/b"] == texts["/c.d/b"].replace("=2", "=9")
    assert edited["/k3s.service"] == texts["/k3s.service"].replace("=3", "=9")
    assert yaml.safe_load(edited["/c.d/z"]) == {"etcd-arg+": ["snapshot-count=9", "log-level=9"]}
    assert edit.apply(texts | edited) == {}


def test_second_change_keeps_the_flags_of_the_first_below_a_linked_directory(tmp_path):
    (tmp_path / "real").mkdir()
    (tmp_path / "link").symlink_to("real")
    config = f"{tmp_path}/link/config.yaml"
    for flags in ({"snapshot-count": "9"}, {"log-level": "warn"}):
        listing, added = (
            subprocess.check_output(each(config).argv, text=True)
            for each in (build_config_listing, build_added_path_query)
        )
        texts = parse_file_listing(listing)
        for path, text in plan_changes(texts, flags, running={}, added_file=added.rstrip()).apply(texts).items():
            Path(path).parent.mkdir(exist_ok=True)
            Path(path).write_text(text)
    (file,) = Path(f"{config}.d").iterdir()
    assert yaml.safe_load(file.read_text()) == {"etcd-arg+": ["snapshot-count=9", "log-level=warn"]}


@pytest.mark.parametrize(
    ("text", "path"),
    [
        ("ExecStart=k3s server", "/etc/rancher/k3s/config.yaml"),
        ("ExecStart=k3s \\\n server \\\n\t'--config' \\\n\t'/srv/k.yaml'", "/srv/k.yaml"),
        ("ExecStart=k3s server -c /srv/k.yaml\nEnvironment=K3S_CONFIG_FILE=/srv/v.yaml", "/srv/v.yaml"),
    ],
)
def test_configuration_of_k3s_is_found(text, path):
    assert find_config_path({"/unit": text}) == path


@pytest.mark.parametrize(
    ("path", "text", "name"),
    [
        ("/etc/etcd.env", "ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd\n", "Kubespray"),
        ("/etc/etcd/etcd.conf", "# Ansible managed\n", "Ansible"),
        ("/etc/systemd/system/k3s.service", "'--etcd-arg=a=1'", "K3s"),
        ("/usr/lib/systemd/system/etcd.service", "", "package"),
    ],
)
def test_installer_that_overwrites_a_file_is_named(path, text, name):
    assert name in find_installer(path, text)
    assert find_installer("/etc/default/etcd", "ETCD_NAME=salt\n") == ""


@pytest.mark.parametrize(
    ("version", "written"), [("v1beta3", {"a": "1"}), ("v1beta4", [{"name": "a", "value": "1"}])]
)
def test_record_of_kubeadm_gets_the_form_of_its_version(version, written):
    record = set_etcd_arguments(f"apiVersion: kubeadm.k8s.io/{version}\netcd:\n  local: {{}}\n", {"a": "1"})
    assert yaml.safe_load(record)["etcd"]["local"]["extraArgs"] == written


def test_restored_record_gets_the_flags_that_run_but_not_the_defaults_of_kubeadm():
    running = RunningImages(etcd_flags=((QUOTA, "8"), ("snapshot-count", "10000")))
    assert read_etcd_arguments(correct_etcd_arguments("etcd:\n  local: {}\n", running)) == {QUOTA: "8"}


@pytest.mark.parametrize(
    ("used_gib", "quota"), [(1.7, "4GiB"), (2.01, "4GiB"), (4, "8GiB"), (8, "12GiB"), (1 / 16, "128MiB")]
)
def test_advised_quota_is_a_round_value(used_gib, quota):
    assert choose_larger_quota(int(used_gib * GIB)) == f"{QUOTA}={quota}"
