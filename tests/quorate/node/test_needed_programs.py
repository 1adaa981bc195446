"""The table of the packages that a node needs: it is complete, and `init` names what is missing."""

import re
import subprocess
from types import SimpleNamespace

import pytest

from quorate.node.facts.needed_programs import NEEDED_PACKAGES, PACKAGES_SCRIPT, list_missing_packages
from quorate.node.facts.probe import NodeState, Probe, parse_probe_output
from quorate.node.probe_script import build_probe_script
from tests.support.cluster.demo_cluster import node
from tests.support.node.node_scripts import find_scripts, find_shell_constants
from tests.support.repository import ROOT
from worker.service.doctor.node import check_packages
from worker.service.setup.discovery import InitResult
from worker.service.setup.findings import list_notes, list_setup_findings

PROGRAMS = {program for package in NEEDED_PACKAGES for program in package.programs}
# A minimal Debian, Ubuntu or Rocky lacks these. Only the programs of the table may be called without a fallback.
RARE_PROGRAMS = """awk cmp conntrack curl diff find fuser getenforce gzip hostname ip iptables jq killall lsof
    matchpathcon nc nft openssl perl pgrep pidof pkill ps python3 restorecon selinuxenabled ss strace sysctl tar
    unzip wget which xargs xz zstd"""
WITH_FALLBACK = {"hostname", "restorecon", "zstd"}


def list_called_programs():
    """List the first word of each command in the scripts for nodes, and of each command without a shell."""
    scripts = "\n".join(text or "" for _, text in (*find_scripts(), *find_shell_constants()))
    scripts += build_probe_script(Probe(units=("a",), spaces=("/",), tables=True)).replace(PACKAGES_SCRIPT, "")
    sources = "\n".join(
        path.read_text() for each in ("quorate", "activities") for path in (ROOT / each).rglob("*.py")
    )
    return {
        *re.findall(r"(?:^|[|;&({!]|\b(?:if|then|else|do|exec|timeout \d+) ) *([a-z]\w+) ", scripts, re.MULTILINE),
        *re.findall(r'Command\(\s*\(\s*"(\w+)"', sources),
    }


def test_table_has_every_called_program_that_a_minimal_system_lacks():
    called = list_called_programs() & set(RARE_PROGRAMS.split())
    assert called - WITH_FALLBACK - PROGRAMS == set()
    assert {"awk", "nft", "pidof", "tar"} <= called, "the search for commands is broken"


@pytest.mark.parametrize("probe", [Probe(programs=True), Probe(spaces=("/",))], ids=["init", "doctor"])
def test_survey_looks_for_the_packages(probe):
    assert PACKAGES_SCRIPT in build_probe_script(probe)


@pytest.mark.parametrize(("absent", "packages"), [((), set()), (("xargs", "ss"), {"findutils", "iproute2"})])
def test_script_names_the_packages_of_missing_programs(tmp_path, absent, packages):
    for program in PROGRAMS - set(absent):
        (tmp_path / program).symlink_to("/bin/true")
    output = subprocess.check_output(["/bin/sh", "-c", PACKAGES_SCRIPT], env={"PATH": str(tmp_path)}, text=True)
    assert parse_probe_output(output).missing_packages - {"dbus"} == packages  # the bus is that of this machine


def test_doctor_fails_for_a_required_package_and_warns_of_another():
    checks = list(check_packages(node("a"), NodeState(missing_packages=frozenset({"tar", "iproute2"}))))
    assert [(each.state, each.evidence.partition("; ")[2]) for each in checks] == [
        ("FAIL", "install the package tar"),
        ("WARN", "install the package iproute2 on Debian or Ubuntu, or iproute on Rocky"),
    ]


def test_init_reports_a_required_package_as_a_finding_and_another_as_a_note():
    missing = list_missing_packages({"a": frozenset({"sysvinit-utils", "openssl"}), "b": frozenset({"openssl"})})
    options, result = SimpleNamespace(plan=None), InitResult(None, (), (), (), missing_packages=tuple(missing))
    (finding,) = list_setup_findings(options, result)
    assert finding == (
        "The program pidof is missing on a, so Quorate cannot find etcd's process. "
        "Install the package sysvinit-utils on Debian or Ubuntu, or procps-ng on Rocky."
    )
    assert list(list_notes(options, result)) == [
        "The program openssl is missing on a, b, so Quorate cannot renew certificates. Install the package openssl."
    ]
