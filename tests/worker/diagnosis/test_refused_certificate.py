"""A member that refuses our certificate: no log line of a library stands before the answer."""

import os
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from deploy.lab.pki import create_authority
from tests.support.cli.fast_command import QUORATE
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.tls_proxy import run_tls_proxy

pytestmark = pytest.mark.slow


def test_expired_client_certificate_prints_no_library_log(tmp_path: Path, capsys: Capture) -> None:
    cli, pki = InProcessCli(tmp_path, capsys), tmp_path / "pki"
    ca, yesterday = create_authority("etcd"), datetime.now(UTC) - timedelta(days=1)
    ca.pair.write(pki, "ca")
    ca.sign("etcd", hosts=("127.0.0.1",)).write(pki, "server")
    ca.sign("client", until=yesterday).write(pki, "client")
    with run_tls_proxy(1, pki) as port:
        tls = f"tls: {{ca: 'file:{pki}/ca.crt', cert: 'file:{pki}/client.crt', key: 'file:{pki}/client.key'}}"
        text = cli.config.read_text().replace("data_dir: /var/lib/etcd/default", f"data_dir: /d, {tls}")
        cli.config.write_text(text.replace("http://127.0.0.1:11", f"https://127.0.0.1:{port}"))
        environment = {name: value for name, value in os.environ.items() if not name.startswith("GRPC")}
        done = subprocess.run(
            [QUORATE, "--config", cli.config, "inspect", "demo"],
            capture_output=True,
            text=True,
            env=environment,
            check=False,
        )
    assert (done.returncode, done.stderr) == (3, "")
