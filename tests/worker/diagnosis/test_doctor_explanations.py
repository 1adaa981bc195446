"""`quorate doctor` says in plain words what is wrong, and `quorate page` explains each of its checks."""

import re
import socket
from pathlib import Path

import pytest
import urllib3

from activities.adapters.kube_api import KubeApi
from quorate.common.errors import BadInput, Unreachable
from quorate.inventory.parser import parse_inventory
from quorate.kubernetes.api_health import describe_failed_checks
from tests.support.cluster.demo_cluster import INVENTORY, inventory
from tests.support.repository import ROOT
from worker.service.doctor.protection import check_key_files
from worker.service.pages import read_page_index
from worker.service.wheels import list_pages

CHECK_ID = re.compile(r'(?:DoctorCheck|run_check|build_warning|build_failure)\(\s*"([\w-]+)"')


def test_page_explains_every_check() -> None:
    ids = {id_ for path in ROOT.glob("worker/service/doctor/*.py") for id_ in CHECK_ID.findall(path.read_text())}
    index = read_page_index(list_pages())
    assert {"offsite", "proof", "lock"} <= ids <= set(index.sections["checks"])
    for id_, section in index.sections["checks"].items():
        assert section.partition("\n")[2] in index.find_text(id_)


@pytest.mark.parametrize(("mode", "count"), [(0o600, 0), (0o400, 0), (0o640, 1), (0o644, 1)])
def test_age_key_that_others_can_read_is_a_warning(tmp_path: Path, mode: int, count: int) -> None:
    path, cluster = tmp_path / "age.key", inventory(tmp_path).clusters["demo"]
    path.touch()
    path.chmod(mode)
    backup = cluster.backup.model_copy(update={"identities": (f"file:{path}", "env:KEY", "file:/missing")})
    checks = check_key_files("demo", cluster.model_copy(update={"backup": backup}))
    assert [(each.state, str(each.advice)) for each in checks] == [("WARN", f"chmod 600 {path}")] * count


@pytest.mark.parametrize(
    ("listens", "reason"),
    [(False, "Connection refused"), (True, "it accepted the connection, but the request timed out")],
)
def test_silent_api_server_is_described_in_plain_words(listens: bool, reason: str) -> None:
    with socket.socket() as server, urllib3.PoolManager(timeout=0.1, retries=False) as pool:
        server.bind(("127.0.0.1", 0))
        if listens:
            server.listen()
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        with pytest.raises(Unreachable) as silent:
            KubeApi(url, pool, url).ready()
    assert str(silent.value) == f"{url} does not answer: {reason}"


def test_answer_to_readyz_is_reduced_to_the_checks_that_fail() -> None:
    answer = "[+]ping ok\n[-]etcd failed: reason withheld\n[-]etcd-readiness failed: reason withheld\n"
    assert describe_failed_checks(answer) == "it is not ready, because these checks fail: etcd, etcd-readiness"


def test_restore_within_without_sandbox_is_one_mistake() -> None:
    text = INVENTORY.format(state="/state", store="/store").replace("store: here", "store: here, restore_within: 1d")
    with pytest.raises(BadInput) as refused:
        parse_inventory(text, "quorate.yaml")
    assert str(refused.value).count("needs a sandbox") == 1
