"""What etcd really runs with, told by a command line, an environment, or a file that replaces both."""

import base64
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.node.facts.effective_flags import (
    build_flags_script,
    merge_flags,
    parse_arguments,
    parse_config_file,
    parse_unit_files,
)
from quorate.node.facts.probe import Probe, parse_probe_output
from quorate.node.probe_script import build_probe_script
from tests.support.node.local_node import run_with_systemctl

pytestmark = pytest.mark.slow

PID = "Id=etcd.service\nLoadState=loaded\nActiveState=active\nMainPID=7\n"
DEAD = (
    "Id=etcd.service\nLoadState=loaded\nActiveState=inactive\nMainPID=0\nExecStart={{ path=/e ; argv[]={} ; x=no }}\n"
)
YAML = """name: kim
data-dir: /var/lib/etcd
quota-backend-bytes: 8589934592
peer-transport-security:
  client-cert-auth: true
"""


def told(output: str) -> dict[str, str]:
    return parse_probe_output(output).units["etcd.service"].flags


def test_etcd_flag_overrides_environment_variable() -> None:
    text = f"{PID}argv\t7\tetcd\x1f--name=kim\nenv\t7\tETCD_NAME=lee\nenv\t7\tETCD_DATA_DIR=/var/lib/etcd\n"
    assert told(text) == {"name": "kim", "data-dir": "/var/lib/etcd"}


def test_etcd_config_file_overrides_flags_and_environment() -> None:
    file = base64.b64encode(YAML.encode()).decode()
    text = f"{PID}argv\t7\tetcd\x1f--config-file=/e.yaml\x1f--name=lee\nenv\t7\tETCD_NAME=lee\nconfig\t7\t{file}\n"
    assert told(text) == {
        "config-file": "/e.yaml",
        "name": "kim",
        "data-dir": "/var/lib/etcd",
        "quota-backend-bytes": "8589934592",
        "peer-transport-security.client-cert-auth": "true",
    }


@pytest.mark.parametrize("text", ["", "bm90OiBbYQ==", "LSAx"])
def test_unreadable_etcd_config_file_is_distinguished_from_empty_one(text: str) -> None:
    said = f"{PID}argv\t7\tetcd\x1f--config-file=/e.yaml\nconfig\t7\t{text}\n"
    assert told(said) == {"config-file": "/e.yaml", "unreadable": "true"}


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def dead(command: str, *rows: str) -> str:
    """What a node prints of a unit without a process, after what would be given to it."""
    return "\n".join(
        ["environment\tetcd.service\t/srv\tETCD_NAME=lee OPTS=--wal-dir=/w", *rows, DEAD.format(command)]
    )


def test_stopped_unit_settings_include_its_environment() -> None:
    output = dead("/e --name=${ETCD_NAME} $OPTS")
    assert told(output) == {"name": "lee", "wal-dir": "/w"}
    assert parse_probe_output(output).units["etcd.service"].whole


def test_last_environment_file_overrides_unit_variables() -> None:
    files = (
        f"variables\tetcd.service\t{encoded(text)}"
        for text in ('ETCD_NAME="kim"\nETCD_DATA_DIR=/a', "ETCD_DATA_DIR=/b")
    )
    assert told(dead("/e", *files)) == {"name": "kim", "data-dir": "/b"}


@pytest.mark.parametrize("command", ["/e --config-file=/e.yaml", "/e --config-file ${CONF}", "/e"])
def test_stopped_unit_settings_are_read_from_config_file(command: str) -> None:
    given = "CONF=/e.yaml" + ("\nETCD_CONFIG_FILE=/e.yaml" if command == "/e" else "")
    rows = (f"variables\tetcd.service\t{encoded(given)}", f"settings\tetcd.service\t/e.yaml\t{encoded(YAML)}")
    assert told(dead(command, *rows))["data-dir"] == "/var/lib/etcd"
    assert told(dead(command, rows[0])) == {"config-file": "/e.yaml", "unreadable": "true"}


def test_start_script_without_readable_etcd_flags_is_named() -> None:
    row = f"script\tetcd.service\t/opt/start.sh\t{encoded('run-kv')}"
    assert told(dead("/opt/start.sh", row)) == {"unreadable": "/opt/start.sh"}


def test_list_in_etcd_config_file_becomes_flag_value() -> None:
    text = "cipher-suites: [TLS_A, TLS_B]\nlog-outputs:\n- stderr\ncors: '*'\n"
    assert parse_config_file(encoded(text)) == {"cipher-suites": "TLS_A,TLS_B", "log-outputs": "stderr", "cors": "*"}


RUNNING = (
    "Id=etcd.service\nLoadState=loaded\nActiveState=active\nMainPID=7\nExecStart={ path=/s ; argv[]=/s ; x=no }\n"
)


def process(pid: int, cgroup: str, *flags: str) -> str:
    return f"argv\t{pid}\t" + "\x1f".join(("etcd", *flags)) + f"\x1f\nkeeper\t{pid}\t/usr/bin/etcd\t/srv\t{cgroup}\n"


def test_etcd_started_by_wrapper_is_found_in_its_unit() -> None:
    another = process(8, "0::/kubepods.slice/cri-containerd-9.scope", "--data-dir=/tenant")
    mine = process(9, "0::/system.slice/etcd.service", "--data-dir=/srv/kv", "--wal-dir=/fast/wal")
    seen = parse_probe_output(another + mine + RUNNING).units["etcd.service"]
    assert seen.flags == {"data-dir": "/srv/kv", "wal-dir": "/fast/wal"}
    assert seen.argv[0] == "/usr/bin/etcd"


def test_unit_with_several_commands_is_read_completely() -> None:
    output = dead("/bin/sh -c umask 077 ; GOGC=50 exec /e/etcd --data-dir=/srv").replace(
        "x=no", "ignore_errors=no ; x=no"
    )
    assert told(output) == {"name": "lee", "data-dir": "/srv"}


def test_etcd_process_without_files_is_read_from_its_command_line() -> None:
    assert merge_flags(("etcd", "--name", "kim", "--debug"), {}, None, read=False) == {"name": "kim", "debug": "true"}


@given(
    st.dictionaries(
        st.from_regex(r"[a-z][a-z-]{0,9}[a-z]", fullmatch=True), st.from_regex(r"[a-z0-9:/.]{1,9}", fullmatch=True)
    )
)
def test_flags_with_and_without_equals_sign_are_equal(wanted: dict[str, str]) -> None:
    with_equals = ("etcd", *(f"--{name}={value}" for name, value in wanted.items()))
    apart = ("etcd", *(word for name, value in wanted.items() for word in (f"--{name}", value)))
    assert parse_arguments(with_equals) == parse_arguments(apart) == wanted


def test_probe_script_reads_settings_of_running_process(tmp_path: Path) -> None:
    """A process that is called etcd: its command line, its environment, the file that it names."""
    (tmp_path / "e.yaml").write_text(YAML)
    (tmp_path / "etcd").symlink_to("/bin/sleep")
    command = [str(tmp_path / "etcd"), "60"]
    with subprocess.Popen(command, env={"ETCD_NAME": "kim", "OTHER": "x"}) as process:
        try:
            done = subprocess.run(["sh", "-c", build_flags_script(())], capture_output=True, text=True, check=False)
        finally:
            process.kill()
    rows = [line.split("\t") for line in done.stdout.splitlines()]
    assert ["env", str(process.pid), "ETCD_NAME=kim"] in rows
    assert ["argv", str(process.pid), "\x1f".join(command) + "\x1f"] in rows
    assert not any("OTHER" in line for line in done.stdout.splitlines())


SYSTEMCTL = """HERE=${0%/*}
case "$*" in
  *MainPID*) echo 0 ;;
  *EnvironmentFiles*) printf '%s (ignore_errors=yes)\\n' "$HERE/etcd.conf" "$HERE/none" ;;
  *Environment*) echo 'ETCD_NAME=lee "OTHER=a b"' ;;
  *ExecStart*) echo "{ path=$HERE/start.sh ; argv[]=$HERE/start.sh -x ; ignore_errors=no ; start_time=[n/a] }" ;;
esac
"""


def test_probe_script_reads_settings_of_stopped_unit(tmp_path: Path) -> None:
    """A start script that reads a file of variables and names a file of settings."""
    texts = {
        "start.sh": f"#!/bin/sh\n. {tmp_path}/more.env\nexec /usr/bin/etcd --config-file=$SETTINGS\n",
        "more.env": f"SETTINGS=/nowhere\nSETTINGS={tmp_path}/e.yaml\n",
        "etcd.conf": "ETCD_NAME=kim\n",
        "e.yaml": YAML,
    }
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    done = run_with_systemctl(tmp_path, SYSTEMCTL, build_flags_script(("etcd.service",)))
    found = parse_unit_files([line.split("\t") for line in done.stdout.splitlines()])["etcd.service"]
    started = found.started((f"{tmp_path}/start.sh", "-x"), ("etcd",))
    assert found.environment == {"ETCD_NAME": "kim", "OTHER": "a b"}
    assert found.flags(started)["data-dir"] == "/var/lib/etcd"
    assert done.stderr == ""


@pytest.mark.parametrize(
    ("unit", "command", "kept_words"),
    [
        ("k3s.service", "/bin/k3s server --token hunter2 --etcd-s3-secret-key=hunter2", "/bin/k3s server"),
        ("k3s.service", "/bin/k3s -d /srv server -t hunter2 --agent-token=hunter2", "/bin/k3s -d /srv server"),
        ("rke2-server.service", "/bin/env RKE2_TOKEN=hunter2 /bin/rke2 server", "/bin/rke2 server"),
        ("k0scontroller.service", "/bin/k0s controller --config=/k0s.yaml", "--config=/k0s.yaml"),
        ("api.service", "/bin/kube-apiserver --encryption-provider-config=HERE/keys.yaml", "/keys.yaml"),
        ("etcd.service", "/bin/etcd --initial-cluster-token one --auth-token=jwt", "token one --auth-token=jwt"),
    ],
)
def test_survey_of_a_stopped_unit_prints_no_secret(tmp_path: Path, unit: str, command: str, kept_words: str) -> None:
    (tmp_path / "keys.yaml").write_text("secret: hunter2\n")
    (tmp_path / "unit.env").write_text("K3S_TOKEN='hunter2'\nETCDCTL_PASSWORD=hunter2\n")
    start = f"{{ path=/bin/x ; argv[]={command.replace('HERE', str(tmp_path))} ; ignore_errors=no }}"
    systemctl = f"""case "$*" in
      *--property=*) printf 'Id=%s\\nExecStart=%s\\n' {unit} '{start}' ;;
      *MainPID*) echo 0 ;;
      *EnvironmentFiles*) echo '{tmp_path}/unit.env (ignore_errors=yes)' ;;
      *Environment*) echo 'K3S_TOKEN=hunter2 AWS_SECRET_ACCESS_KEY=hunter2' ;;
      *ExecStart*) echo '{start}' ;;
    esac"""
    script = build_probe_script(Probe(units=(unit,), spaces=(str(tmp_path),)))
    printed = run_with_systemctl(tmp_path, systemctl, script).stdout
    rows = [line.split("\t") for line in printed.splitlines()]
    files = [base64.b64decode(row[-1]).decode() for row in rows if row[0] in {"variables", "settings"}]
    assert "hunter2" not in printed + "".join(files)
    assert kept_words in " ".join(parse_probe_output(printed).units[unit].argv)
