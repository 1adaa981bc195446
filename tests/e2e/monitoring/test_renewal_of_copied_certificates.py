"""The daemon renews what `quorate init` has copied, once a node has certificates that work."""

import base64
import shlex
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from deploy.lab.lab import Lab
from deploy.lab.leaf_certificates import sign_again
from quorate.kubernetes.kubeconfig import parse_kubeconfig
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.monitoring.webhook_server import run_webhook_server
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
CLIENT, ADMIN = "/etc/kubernetes/pki/apiserver-etcd-client", "/etc/kubernetes/admin.conf"


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    yield from run_lab("cr", members=1, etcd="3.6", control_plane="systemd")


def issue_on_node(lab: Lab, days: int) -> None:
    """Let the node's client certificate for etcd, and its admin.conf, end after so many days."""
    ends, pki = datetime.now(UTC) + timedelta(days=days), lab.folder / "pki"
    kubeconfig = Path(lab.kubeconfig).read_bytes()
    old = parse_kubeconfig(kubeconfig).certificate.data
    new = sign_again(pki / "kubernetes", old.decode(), ends).encode()
    files = {
        f"{CLIENT}.crt": sign_again(pki, run_on_node(lab, f"cat {CLIENT}.crt"), ends),
        ADMIN: kubeconfig.replace(base64.b64encode(old), base64.b64encode(new)).decode(),
    }
    for path, text in files.items():
        run_on_node(lab, f"printf %s {shlex.quote(text)} >{path}")


def test_copies_stay_and_alert_until_the_node_has_certificates_that_work(lab: Lab, tmp_path: Path) -> None:
    issue_on_node(lab, 10)
    with set_up_machine(lab, tmp_path / "home") as machine, run_webhook_server() as hook:
        machine.type(f"quorate init {machine.node} --store ./backups --cluster prod")
        cli, client, kubeconfig = machine.cli, machine.home / "pki/client.crt", machine.home / "pki/admin.kubeconfig"
        (tmp_path / "hook").write_text(hook.url)
        write_fields(cli, {"console": "off", "notify": {"webhooks": [{"url": f"file:{tmp_path}/hook"}]}})
        first_client, first_kubeconfig = client.read_bytes(), kubeconfig.read_bytes()

        issue_on_node(lab, 200)
        run_on_node(lab, f"cp -p {CLIENT}.key /root/key; openssl ecparam -genkey -name prime256v1 >{CLIENT}.key")
        cli.up()
        wait_until(lambda: any(each["outcome"] == "expiring" for each in hook.bodies))
        assert client.read_bytes() == first_client
        assert kubeconfig.read_bytes() != first_kubeconfig
        assert "credential-expiring" in {each["id"] for each in cli.json("inspect", "prod", exit_code=3)["findings"]}

        cli.down()
        run_on_node(lab, f"cp -p /root/key {CLIENT}.key")
        cli.up()
        wait_until(lambda: any(each["outcome"] == "resolved" for each in hook.bodies))
        assert client.read_text().strip() == run_on_node(lab, f"cat {CLIENT}.crt")
        assert cli.json("backup", "prod")["outcome"] == "verified"
        assert cli.json("inspect", "prod")["findings"] == []
