"""What a surveyed plan takes from the change log, and what it does without it."""

from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from threading import Event

import pytest

from activities.cluster.survey import SurveyTimeouts
from activities.continuous.moment_search import read_moment_survey
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.segment import LOG_FOLDER
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.inventory.backup_policy import Continuous
from quorate.ports import StoredObject
from tests.fakes.store import MemoryStore
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.continuous.change_log import build_change_log, make_transactions, write_log
from tests.support.restore.restore_request import restore_request


@dataclass
class StoreWithSlowLog(MemoryStore):
    """A listing of the change log ends only while `may_list` is set."""

    may_list: Event = field(default_factory=Event)
    log_listings: int = 0

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        if prefix.startswith(LOG_FOLDER):
            self.log_listings += 1
            self.may_list.wait(20)
        return super().ls(prefix, skip=skip)


class LoggedCluster:
    """A backup, and 30 revisions after it in three segments."""

    def __init__(self, root: Path) -> None:
        self.store = StoreWithSlowLog()
        self.store.may_list.set()
        self.surveyed = SurveyedCluster(root, self.store)
        self.log = build_change_log(self.store)
        (self.backup,) = self.log.read_backups()
        transactions = make_transactions(self.backup.revision, 30, start=self.backup.created_at.timestamp())
        write_log(self.log, self.backup, transactions, per_segment=10)
        self.store.log_listings = 0

    def make_plan(self, moment: MomentChoice | None = None, *, is_continuous: bool = True, **limits: float) -> Plan:
        request = restore_request(self.surveyed.root)
        policy = request.settings.backup.model_copy(update={"continuous": Continuous() if is_continuous else None})
        settings = request.settings.model_copy(update={"backup": policy})
        surveyor = replace(self.surveyed.surveyor(), timeouts=SurveyTimeouts(**limits))
        return surveyor.plan(replace(request, settings=settings, options=RestoreOptions(moment=moment)))


@pytest.fixture
def logged(tmp_path: Path) -> LoggedCluster:
    return LoggedCluster(tmp_path)


def test_plan_without_continuous_backup_lists_the_log_only_for_a_moment(logged: LoggedCluster) -> None:
    logged.make_plan(is_continuous=False)
    assert logged.store.log_listings == 0
    plan = logged.make_plan(MomentChoice(revision=logged.backup.revision + 5), is_continuous=False)
    assert plan.high_water == logged.backup.revision + 30


def test_log_that_is_slow_to_list_does_not_hold_up_the_restore_of_a_backup(logged: LoggedCluster) -> None:
    digest = logged.make_plan().chosen.digest()
    logged.store.may_list.clear()
    try:
        plan = logged.make_plan(log_s=0.01)
    finally:
        logged.store.may_list.set()
    assert (plan.chosen.digest(), "--at latest" in "".join(plan.losses)) == (digest, False)


def test_name_of_an_unsigned_segment_changes_neither_the_bump_nor_the_promise(logged: LoggedCluster) -> None:
    before, newest = logged.make_plan(), logged.log.read_index().newest
    assert newest
    logged.store.objects[replace(newest, first=newest.last + 1, last=9 * 10**18).key] = b"no segment"
    plan = logged.make_plan()
    assert plan.chosen.bump == before.chosen.bump
    assert "`--at latest` would save 30 revisions" in "".join(plan.losses)


def test_moment_with_an_unknown_time_loses_no_more_than_its_backup(logged: LoggedCluster) -> None:
    backup_at = logged.backup.created_at
    for key in [key for key in logged.store.objects if key.startswith(LOG_FOLDER)]:
        del logged.store.objects[key]
    (write,) = make_transactions(logged.backup.revision, 1, start=backup_at.timestamp())
    write_log(logged.log, logged.backup, [replace(write, not_before=(backup_at - timedelta(days=3)).timestamp())])
    survey = read_moment_survey(logged.log, logged.log.resolve_moment(MomentChoice()), 50)
    assert survey.origin.created_at == backup_at


def test_plan_of_a_moment_lists_the_log_once(logged: LoggedCluster) -> None:
    logged.make_plan(MomentChoice(revision=logged.backup.revision + 5), is_continuous=False)
    assert logged.store.log_listings == 1
