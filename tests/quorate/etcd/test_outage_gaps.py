"""A gap begins with the first try that failed and ends with the next that went through; nobody else says so."""

from quorate.drill.outage import ProbeLog, resume_probe_log
from quorate.engine.recovery_times import OutageGap, ProbeTries

WRITE, READ = ("etcd", "write"), ("etcd", "read")


def test_outage_gap_lasts_from_first_failure_to_next_success() -> None:
    log = ProbeLog(100.0)
    log.tried(WRITE, 100.0, 100.1)
    log.tried(WRITE, 101.0, 102.0, "no leader")
    log.tried(WRITE, 102.0, 103.0, "refused")
    log.tried(WRITE, 103.0, 103.2)
    probed = log.probed(110.0)
    assert probed.gaps == (OutageGap("etcd", "write", 101.0, 103.2, "no leader"),)
    assert probed.tries == (ProbeTries("etcd", "write", 4, 2, 0.2),)
    assert probed.compute_longest_outage_s("etcd", "write") == 103.2 - 101.0


def test_slow_successful_probe_counts_as_outage_gap() -> None:
    log = ProbeLog(100.0)
    log.tried(READ, 100.0, 101.5)
    assert log.probed(102.0).gaps == (OutageGap("etcd", "read", 100.0, 101.5, "it succeeded after 1.5 s"),)


def test_open_outage_gap_lasts_until_end_of_probe() -> None:
    log = ProbeLog(100.0)
    log.tried(WRITE, 101.0, 102.0, "away")
    probed = log.probed(108.0)
    assert probed.gaps[0].until is None
    assert probed.compute_longest_outage_s("etcd", "write") == 7.0
    assert probed.find_recovery_time(100.0, "etcd", "write") is None


def test_service_is_back_after_last_outage_gap() -> None:
    log = ProbeLog(100.0)
    for since, why in ((101.0, "a"), (102.0, ""), (103.0, "b"), (104.0, "")):
        log.tried(WRITE, since, since + 0.1, why)
    probed = log.probed(110.0)
    assert probed.find_recovery_time(100.0, "etcd", "write") == 104.1
    assert probed.find_recovery_time(105.0, "etcd", "write") == 105.0
    assert probed.find_recovery_time(100.0, "apiserver", "write") is None


def test_lost_acknowledged_writes_are_reported_once() -> None:
    log = ProbeLog(100.0, acknowledged=12, revision=50)
    log.read(12, 50)
    log.read(9, 41)
    log.read(9, 41)
    assert log.probed(101.0).lost == ("writes 10 to 12 were acknowledged and are lost",)
    log.wrote(10, 44)
    log.read(0, 0)
    assert log.probed(102.0).lost[1:] == ("writes 1 to 10 were acknowledged and are lost",)


def test_late_write_does_not_count_as_lost_write() -> None:
    """The cut that kept it back is lifted: it is newer by its revision, whatever its number."""
    log = ProbeLog(100.0)
    log.wrote(12, 50)
    log.read(4, 51)
    assert log.probed(101.0).lost == ()
    assert log.acknowledged == 12


def test_resumed_probe_keeps_log_and_reports_unwatched_time() -> None:
    log = ProbeLog(100.0, acknowledged=3, revision=8)
    log.tried(WRITE, 100.0, 100.1)
    log.tried(WRITE, 101.0, 102.0, "away")
    log.tried(READ, 102.0, 102.2)
    after = resume_probe_log(log.note(103.0), 110.0)
    after.tried(WRITE, 110.0, 110.1)
    probed = after.probed(111.0)
    assert probed.unwatched == ((103.0, 110.0),)
    assert probed.gaps == (OutageGap("etcd", "write", 101.0, 110.1, "away"),)
    assert (probed.began, after.acknowledged, after.revision) == (100.0, 3, 8)
    assert {(each.verb, each.made, each.failed) for each in probed.tries} == {("write", 3, 1), ("read", 1, 0)}
