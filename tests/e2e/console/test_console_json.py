"""Every page with `.json` gives what its command prints. The daemon, Temporal, etcd and the commands are real."""

import json
import re
import time

import pytest
import yaml

from tests.support.cli.documented_routes import DOCUMENTED_ROUTES
from tests.support.console.console_server import send_request
from tests.support.e2e.quorate_cli import install_for_one_member
from tests.support.etcd.etcd_processes import run_etcd

pytestmark = [pytest.mark.server, pytest.mark.slow]

COMMANDS = {f"{each.path}.json": each.command for each in DOCUMENTED_ROUTES if each.command} | {
    "/.json?label=region=us": "status --label region=us",
    "/drills.json?show=due": "drill due",
    "/reports.json?kind=backup&limit=1": "operations ls --kind backup --limit 1",
}
# These values depend on the moment of the reading, so only their types are compared.
CLOCK_FIELD = re.compile(
    r".*\.(age_s|age\.\w+|fresh|rpo_now\.\w+|\w+_p99_s|drills\.now|compared_at\.demo)|\.document\.made_at|\.signature"
)
CATCH_UP_S = 90


def hide_clock_values(value, name=""):
    if isinstance(value, dict):
        return {key: hide_clock_values(each, f"{name}.{key}") for key, each in value.items()}
    if isinstance(value, list):
        return [hide_clock_values(each, name) for each in value]
    return type(value).__name__ if CLOCK_FIELD.fullmatch(name) else value


@pytest.fixture
def quorate(tmp_path, temporal_binary):
    with run_etcd("3.6", tmp_path / "etcd") as etcd:
        product = install_for_one_member(tmp_path / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
        inventory = yaml.safe_load(product.config.read_text())
        inventory |= {"console": {"listen": "127.0.0.1:0"}, "metrics": {"listen": "127.0.0.1:0"}}
        cluster = inventory["clusters"]["demo"]
        cluster["backup"] |= {"schedule": {"every": "24h"}, "bundle": "off"}
        cluster |= {"labels": {"region": "eu"}, "drills": {"scenarios": {"leader-failover": "90d"}}}
        product.config.write_text(yaml.safe_dump(inventory))
        try:
            product.up()
            yield product
        finally:
            product.down()


def test_every_page_gives_the_json_of_its_command(quorate):
    operation = quorate.backup()["operation"]
    link = quorate.json("console")["url"]
    url, cookie = link.partition("/login")[0], send_request(link).cookie
    names = {"CLUSTER": "demo", "OPERATION": operation, "NAME": "findings/quorum-lost"}

    def read_both(path, command):
        words = [names.get(each, each) for each in command.split()]
        printed = json.loads(quorate.run(*words, *(() if "json" in words else ("-o", "json"))).stdout)
        assert not printed.get("error"), command
        path = path.format(cluster="demo", operation=operation, page=names["NAME"])
        return hide_clock_values(send_request(url + path, cookie=cookie).json), hide_clock_values(printed)

    for path, command in COMMANDS.items():
        deadline = time.monotonic() + CATCH_UP_S
        served, printed = read_both(path, command)
        while served != printed and time.monotonic() < deadline:  # the daemon may not have observed it yet
            served, printed = read_both(path, command)
        assert served == printed, path
