"""Each version of etcd starts with every flag as `set-flags` spells it, on its command line and in a file."""

import re
import subprocess
import urllib.request

import pytest

from quorate.etcd.latencies import parse_database_figures
from quorate.etcd.members import parse_vendor_version
from quorate.etcd.tunable_flags import TUNABLE_FLAGS, parse_assignments, spell_flags
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.flags.flag_edit import SettingsEdit
from tests.support.etcd.etcd_processes import MINORS, prepare_etcd

WORDS = """quota-backend-bytes=1.5GiB heartbeat-interval=60ms election-timeout=0.3s snapshot-count=7 log-level=info
    max-request-bytes=1GiB max-txn-ops=200 initial-corrupt-check=true corrupt-check-time=1h30m
    compact-hash-check-enabled=true compact-hash-check-time=2m"""


@pytest.mark.parametrize("minor", MINORS)
@pytest.mark.parametrize(
    ("in_file", "compaction"),
    [
        (False, "auto-compaction-retention=1h auto-compaction-mode=periodic"),
        (True, "auto-compaction-retention=1h"),
        (True, "auto-compaction-retention=500 auto-compaction-mode=revision"),
    ],
)
def test_etcd_starts_with_every_flag(minor, in_file, compaction, tmp_path):
    cluster = prepare_etcd(minor, tmp_path, ("a",), tls=False, data=None)
    member, program = cluster.first, cluster.first.argv[0]
    version = re.search(r"Version: (\S+)", subprocess.check_output([program, "--version"], text=True))[1]
    values = dict(parse_assignments(f"{WORDS} {compaction}".split()))
    assert {*values, "auto-compaction-mode"} == set(TUNABLE_FLAGS)
    values = {
        name: each for name, each in values.items() if TUNABLE_FLAGS[name].since <= parse_vendor_version(version)
    }
    present = parse_arguments(tuple(member.argv))
    edit = SettingsEdit((), tuple(spell_flags(values, version, present, in_file=in_file).items()))
    if in_file:
        text = "".join(f"{name}: {value}\n" for name, value in present.items())
        (tmp_path / "etcd.yaml").write_text(edit.apply({"file": text})["file"])
        member.argv = [program, "--config-file", str(tmp_path / "etcd.yaml")]
    else:
        member.argv = edit.apply({"line": " ".join(member.argv)})["line"].split()
    try:
        cluster.start()
        cluster.kill()
        cluster.start()  # a member checks its data only if it has some
        with member.at() as etcd:
            etcd.compact(revision := max(etcd.put("key", b"1"), etcd.put("key", b"2")))
        with urllib.request.urlopen(f"{member.target.url}/metrics") as answer:
            figures = parse_database_figures(answer.read().decode())
    finally:
        cluster.kill()
    assert (figures.quota_bytes, figures.compact_revision) == (3 << 29, revision)
    if minor != "3.4":  # its log does not list them
        log = member.log.read_text()
        assert "starting initial corruption check" in log
        assert '"corrupt-check-time-interval":"1h30m0s"' in log
        assert '"compact-check-time-interval":"2m0s"' in log
