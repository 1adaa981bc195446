"""Quorate is far from its cluster or its store."""

import os

import pytest
import yaml

from deploy.lab.clients import connect_etcd
from deploy.lab.load import build_key, encode_base64
from tests.support.e2e.etcd_keys import get_key, put_key
from tests.support.e2e.inventory_edits import temporary_cluster_fields, temporary_fields
from tests.support.e2e.quorate_cli import list_leftovers
from tests.support.far_link import run_far_link

pytestmark = pytest.mark.lab


def test_restore_at_300_ms_lets_the_clients_in_again(bare):
    put_key(bare, "before")
    revision = bare.backup()["revision"]
    put_key(bare, "after")
    members = yaml.safe_load(bare.config.read_text())["clusters"][bare.cluster]["members"]
    with run_far_link(round_trip_s=0.3) as link:
        for member in members:
            port = link.add_route(member["host"], 22)
            member["ssh"] = {"host_name": "127.0.0.1", "port": port, "host_key_alias": member["host"]}
        with temporary_cluster_fields(bare, members=members, ssh={"forward": True}):
            result = bare.restore("--override-gate", "quorum-healthy", "--reason", "it is a test")
    assert link.carried_bytes["up"]
    assert (result["outcome"], result["revision"]) == ("restored", revision)
    assert {each["attempt"] for each in bare.trail() if each.get("step") == "verify"} == {1}
    put_key(bare, "later")
    assert [bool(get_key(bare, key)) for key in ("before", "after", "later")] == [True, False, True]
    assert not [path for node in bare.lab.nodes for path in list_leftovers(bare, node)]


@pytest.mark.long
def test_backup_of_50_mib_reaches_the_store_at_8_mbit(bare):
    etcd = connect_etcd(bare.lab, bare.lab.etcd.endpoints[0])
    for number in range(50):  # random values do not shrink in a backup
        pair = {"key": encode_base64(build_key(number)), "value": encode_base64(os.urandom(1 << 20))}
        etcd.call("POST", "/v3/kv/put", pair)
    with (
        run_far_link(mbit_s=8) as link,
        temporary_fields(bare, {"stores": {"offsite": {"s3": {"endpoint": link.route_url(bare.lab.s3.endpoint)}}}}),
    ):
        result = bare.backup()
    assert (result["outcome"], result["stored_bytes"] > 50 << 20) == ("verified", True)
    assert 0 < link.carried_bytes["up"] - result["stored_bytes"] < 1 << 20, "each part is sent once"
