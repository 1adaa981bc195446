"""A restore of one member first finds the virtual address on a node that waits for its join."""

import os
import subprocess
from dataclasses import replace

import pytest

from quorate.engine.approved_plan import FirstMember
from quorate.restore.join_recovery import build_address_input, build_address_query, parse_virtual_address
from tests.support.demo_plans import API_SERVER, node_plan, plan

NODE = replace(node_plan("b"), peer_urls=("https://b.example:2380",))
PROGRAMS = {
    "getent": 'case $2 in api.example) echo 192.0.2.200 ;; b.example) echo 192.0.2.2 ;; *) echo "$2 STREAM" ;; esac',
    "ip": "case $5 in 192.0.2.200|192.0.2.2|127.0.0.1|2001:db8::9) echo eth0 ;; esac",
}


@pytest.mark.parametrize(
    ("server", "api_urls", "address"),
    [
        ("https://192.0.2.200:8443", (), "192.0.2.200"),
        ('"https://api.example"', (), "192.0.2.200"),
        ("https://[2001:db8::9]:6443", (), "2001:db8::9"),
        ("", ("https://api.example:6443",), "192.0.2.200"),
        ("https://192.0.2.201:8443", (), ""),
        ("https://192.0.2.2:6443", ("https://b.example:6443",), ""),
        ("https://127.0.0.1:6443", (), ""),
    ],
)
def test_address_counts_if_clients_use_it_and_the_node_has_it_beside_its_own(tmp_path, server, api_urls, address):
    for name, text in PROGRAMS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "admin.conf").write_text(f"clusters:\n- cluster:\n    server: {server}\n")
    query = build_address_query(NODE, api_urls, (str(tmp_path / "admin.conf"), str(tmp_path / "missing.conf")))
    output = subprocess.check_output(query.argv, text=True, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert parse_virtual_address(output) == address


@pytest.mark.parametrize(("api_nodes", "asked"), [((), ["b", "c"]), (("a", "b"), ["c"]), (("a", "b", "c"), [])])
def test_only_nodes_whose_api_server_waits_are_asked(api_nodes, asked):
    usual, shares = plan(), tuple(node_plan(name, (API_SERVER,)) for name in "abc")
    chosen = replace(usual.chosen, shares=shares, first_member=FirstMember("a", (), api_nodes))
    task = build_address_input(replace(usual, chosen=chosen), 1, "ann")
    assert [each.member for each in (task.shares if task else ())] == asked
