"""Units as installers write them: paths relative to a directory, and etcd in a container."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.backup.bundle import collect_program_flags, list_flag_paths
from quorate.cluster.control_plane import explain_unsupervised
from quorate.cluster.discovery.inventory_draft import check_member
from quorate.cluster.discovery.node_survey import VisitedNode, list_client_credentials
from quorate.common.errors import BadInput, Refusal
from quorate.node.facts.effective_flags import build_flags_script
from quorate.node.facts.etcd_settings import list_certificate_files
from quorate.node.facts.probe import PathState, parse_probe_output
from quorate.node.facts.processes import NodeProcess, NodePrograms, build_runtime_script
from quorate.node.join.member_join import build_joining_etcd
from quorate.node.programs.temporary_etcd import build_temporary_etcd
from quorate.restore.node_plans import build_node_plan
from tests.support.node.local_node import run_with_systemctl
from tests.support.rolling.rolling_states import ETCD_UNIT, etcd_node, observe, request, settings

RELATIVE = (
    *("--trusted-ca-file=ca.crt", "--cert-file=./server.crt", "--key-file=./server.key"),
    *("--peer-cert-file=../peer.crt", "--peer-key-file=../peer.key"),
    *("--peer-client-cert-file=ssl/dial.crt", "--peer-client-key-file=ssl/dial.key"),
)
CLUSTER = settings()


def test_no_etcd_is_started_for_a_member_whose_certificates_may_be_in_an_unknown_variable() -> None:
    node, member = etcd_node("a", flags=("$TLS_FLAGS",)), CLUSTER.members[0]
    with pytest.raises(BadInput, match="certificates of etcd on a are unknown"):
        build_temporary_etcd(CLUSTER, member, node)
    with pytest.raises(BadInput, match="certificates of etcd on a are unknown"):
        build_joining_etcd(CLUSTER, member, node, {})


def test_relative_paths_are_those_of_the_working_directory_everywhere() -> None:
    node, member = etcd_node("a", flags=RELATIVE, folder="/opt/e"), CLUSTER.members[0]
    assert list_certificate_files(node.units[ETCD_UNIT]) == (
        "/opt/e/server.crt",
        "/opt/e/ca.crt",
        "/opt/peer.crt",
        "/opt/e/ssl/dial.crt",
    )
    joining = build_joining_etcd(CLUSTER, member, node, {}).flags
    assert {"--peer-cert-file=/opt/peer.crt", "--peer-client-key-file=/opt/e/ssl/dial.key"} <= set(joining)
    assert "--key-file=/opt/e/server.key" in build_temporary_etcd(CLUSTER, member, node).tls
    assert "/opt/e/server.key" in list_flag_paths(collect_program_flags(node, ETCD_UNIT))
    first = list_client_credentials(VisitedNode("a", node))[0]
    assert first.files == ("/opt/e/ca.crt", "/opt/e/server.crt", "/opt/e/server.key")


def test_configuration_file_of_a_stopped_unit_is_read_at_its_relative_path(tmp_path: Path) -> None:
    shown = "ExecStart={ path=x ; argv[]=/bin/etcd --config-file etcd.yml ; ignore_errors=no }"
    answers = f"*MainPID*) echo 0;; *ExecStart*) echo '{shown}';; *WorkingDirectory*) echo {tmp_path};;"
    (tmp_path / "etcd.yml").write_text("peer-transport-security:\n  cert-file: peer.crt\n")
    printed = run_with_systemctl(tmp_path, f'case "$*" in {answers} esac', build_flags_script((ETCD_UNIT,))).stdout
    unit = parse_probe_output(f"{printed}Id={ETCD_UNIT}\n{shown}\n").units[ETCD_UNIT]
    assert list_certificate_files(unit) == (f"{tmp_path}/peer.crt",)


def test_bundle_takes_the_files_of_the_member_and_not_those_of_a_second_etcd() -> None:
    events = NodeProcess("etcd", 9, "/", "0::/system.slice/events.service", ("etcd", "--cert-file=/events.crt"))
    node = replace(etcd_node("a", flags=("--cert-file=/own.crt",)), programs=NodePrograms((events,)))
    assert collect_program_flags(node, ETCD_UNIT)["etcd"]["cert-file"] == "/own.crt"


@pytest.mark.parametrize(
    ("command", "script", "runtime"),
    [
        ("SCRIPT", '/usr/bin/docker run \\\n  --net=host etcd:v3 /usr/local/bin/etcd "$@"', "docker"),
        ("SCRIPT", 'exec "${PODMAN}" \\\n --log-level=info run etcd', "podman"),
        ("SCRIPT", "/usr/libexec/sdnotify-proxy /run/etcd-notify /usr/bin/docker run --name x etcd", "docker"),
        ("/usr/bin/nerdctl start -a etcd", "", "nerdctl"),
        ("/usr/bin/docker compose -f /etc/etcd.yml up", "", "docker"),
        ("SCRIPT", "# once: docker run etcd\ndocker ps; exec /opt/etcd --name run", None),
        ("/usr/local/bin/etcd --data-dir /var/lib/docker --name start", "", None),
    ],
)
def test_container_is_recognised_in_command_or_script(tmp_path: Path, command, script, runtime) -> None:
    (tmp_path / "etcd").write_text(f"#!/bin/bash\n{script}\n")
    shown = f"{{ path=x ; argv[]={command.replace('SCRIPT', str(tmp_path / 'etcd'))} ; ignore_errors=no }}"
    printed = run_with_systemctl(tmp_path, f"echo '{shown}'", build_runtime_script((ETCD_UNIT,))).stdout
    assert parse_probe_output(printed).runtimes.get(ETCD_UNIT) == runtime


def test_member_that_runs_outside_its_running_unit_is_recognised() -> None:
    printed = "argv\t7\tetcd\x1f--name=a\nkeeper\t7\t/bin/etcd\t/\t0::/system.slice/lxc-1.scope \n"
    node = replace(etcd_node("a"), unsupervised=parse_probe_output(printed).unsupervised)
    assert explain_unsupervised(CLUSTER, "a", node).startswith("etcd runs outside etcd.service")
    assert explain_unsupervised(CLUSTER, "b", node) == ""


def test_no_node_with_etcd_in_a_container_is_planned_except_for_a_thaw() -> None:
    seen = observe(nodes={"a": replace(etcd_node("a"), runtimes={ETCD_UNIT: "docker"})})
    with pytest.raises(Refusal, match=r"a: etcd\.service starts etcd in a container of docker"):
        build_node_plan(request(CLUSTER), CLUSTER.members[0], seen)
    assert build_node_plan(replace(request(CLUSTER), operation="thaw-1"), CLUSTER.members[0], seen).member == "a"


def refuse_process(cgroup: str, printed: str = "") -> Refusal:
    argv = ("etcd", "--listen-client-urls=https://127.0.0.1:1,https://0.0.0.0:2389")
    node = replace(parse_probe_output(printed), programs=NodePrograms((NodeProcess("etcd", 7, "/", cgroup, argv),)))
    with pytest.raises(Refusal) as refusal:
        check_member(VisitedNode("a", node), {"default"})
    return refusal.value


@pytest.mark.parametrize(
    ("cgroup", "cause", "url"),
    [
        (f"1:pids:/docker-{'a1' * 32}.scope 0::/", "runs in a container, but", "https://a:2389"),
        ("0::/kubepods.slice/pod1/cri-containerd-1.scope", "runs in an ordinary pod, but", "https://SERVICE:2389"),
    ],
)
def test_init_offers_the_address_of_an_etcd_in_a_container(cgroup, cause, url) -> None:
    refusal = refuse_process(cgroup)
    assert (cause in str(refusal), "[Unit]" in str(refusal), refusal.advice.arguments) == (True, False, (url,))


def test_init_prints_the_unit_for_an_etcd_of_a_script() -> None:
    cgroup = "0::/user.slice/session-1.scope"
    printed = (
        f"argv\t7\tetcd\x1f--name=a b\x1f--log-outputs=/log/100%$x\nkeeper\t7\t/opt/etcd\t/srv\t{cgroup}\n"
        "account\t7\t800:801\nenv\t7\tETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379\n"
    )
    refusal = refuse_process(cgroup, printed)
    assert refusal.advice.arguments == ("http://a:2379",)
    assert (
        "User=800\nGroup=801\nWorkingDirectory=/srv\nEnvironment=ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379\n"
        'ExecStart=/opt/etcd "--name=a b" --log-outputs=/log/100%%$$x\n'
    ) in str(refusal)


@pytest.mark.parametrize(
    ("owner", "fits"), [("800:801", True), ("etcd:801", True), ("800", True), ("800:800", False)]
)
def test_owner_of_a_unit_may_be_a_number(owner, fits) -> None:
    assert PathState("directory", "etcd:data", "700", "1", 0, owner_ids="800:801").is_owned_by(owner) is fits
