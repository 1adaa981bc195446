"""An etcd that a script has started is protected by its address, and is restored once it has the printed unit."""

import json
import shlex
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.lab import Lab, load
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.e2e.replaced_member import etcd_target
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, EtcdProcess
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
# The same command, outside any unit, as another user than root, and with a setting in a variable.
START_BY_SCRIPT = """
command=$(tr '\\0' ' ' </proc/"$(pidof etcd)"/cmdline)
systemctl disable --now etcd
rm "$(systemctl show -p FragmentPath --value etcd)"
systemctl daemon-reload
cd /var/lib
ETCD_MAX_TXN_OPS=256 setsid systemd-run --scope --unit=by-hand setpriv --reuid etcd --regid etcd --clear-groups \\
  $command </dev/null >/dev/null 2>&1 &
"""


@pytest.fixture
def lab() -> Iterator[Lab]:
    for made in run_lab("sc", members=1, etcd="3.6", control_plane="none"):
        load(made, 1)
        yield made


def test_etcd_of_a_script_is_backed_up_by_its_address_and_restored_under_the_printed_unit(
    lab: Lab, tmp_path: Path
) -> None:
    target = etcd_target(lab, lab.nodes[0])
    run_on_node(lab, START_BY_SCRIPT)
    wait_until(EtcdProcess("", target, [], tmp_path).serves, 30)
    files = " ".join(f"--{name} {getattr(target, name).removeprefix('file:')}" for name in ("ca", "cert", "key"))
    with set_up_machine(lab, tmp_path / "by-address") as machine:
        refused = machine.type(f"quorate init {machine.node} --store backups --cluster prod {files}", 4)
        machine.type(machine.type(refused.next).next)
        assert machine.wait_for_backup("prod")["outcome"] == "verified"

    last_line = "WantedBy=multi-user.target\n"
    unit = textwrap.dedent(refused.said[refused.said.index("  [Unit]") : refused.said.index(last_line)] + last_line)
    assert "Environment=ETCD_MAX_TXN_OPS=256\n" in unit
    run_on_node(
        lab,
        f"printf %s {shlex.quote(unit)} >/etc/systemd/system/etcd.service; systemctl stop by-hand.scope; "
        "systemctl enable --now etcd",
    )
    with set_up_machine(lab, tmp_path / "with-ssh") as machine:
        machine.type(machine.type(f"quorate init {machine.node} --store backups --cluster prod").next)
        machine.wait_for_backup("prod")
        with ETCD_CLIENTS.at(target) as etcd:
            keys = etcd.count("/")
        run_on_node(lab, "systemctl stop etcd; rm -r /var/lib/etcd/*")
        result = json.loads(machine.type("quorate restore prod --confirm prod -o json 2>/dev/null").said)
        with ETCD_CLIENTS.at(target) as etcd:
            assert (result["outcome"], etcd.count("/")) == ("restored", keys)
    assert run_on_node(lab, 'stat -c %U /proc/"$(pidof etcd)"') == "etcd"
