import json
import resource
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from activities.adapters.local.audit_files import KEPT_JOURNALS, FileJournal, FileJournals
from quorate.common.audit import AuditedAct, find_broken_records, is_chain_sealed, mask_secrets
from quorate.common.converge import ActRun
from quorate.common.errors import Failed
from worker.service.records.audit_trail import verify_record
from worker.service.text.audit import describe_intact_trail
from worker.state.operation_record import OperationRecord


def trail(tmp_path: Path, chains: tuple[str, ...] = ("one", "two"), *, seal: bool = True) -> Path:
    for chain in chains:
        journal = FileJournals(tmp_path, chain, lambda: 0.0).at("op")
        for step in ("claim", "stage", "swap"):
            seq = journal.intent(AuditedAct("op", step, "a", ("mv", "x"), "ann", 1, 1))
            journal.outcome(seq, ActRun("mv x", 0, "done"))
    if seal:
        journal.seal()
    return tmp_path / "op" / "audit"


def read(directory: Path) -> dict[str, list[str]]:
    return {path.name: path.read_text().splitlines() for path in directory.glob("*.jsonl")}


@contextmanager
def room(size_bytes: int) -> Iterator[None]:
    """No file of ours can grow beyond that: what is written is taken as far as it goes."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size_bytes, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


@pytest.mark.parametrize("fits", [0, 40, 500, 900])
def test_audit_chain_stays_whole_after_full_disk(tmp_path: Path, fits: int) -> None:
    journal = FileJournals(tmp_path, "one", lambda: 0.0).at("op")
    act = AuditedAct("op", "swap", "a", ("mv", "x"), "ann", 1, 1)

    def many() -> None:
        for _ in range(9):
            journal.intent(act)

    with room(fits), pytest.raises(Failed, match="the audit trail cannot be written"):
        many()
    for _ in range(2):
        journal.outcome(journal.intent(act), ActRun("mv x", 0, "done"))
    journal.seal()
    chains = read(tmp_path / "op" / "audit")
    assert find_broken_records(chains) == ()
    assert is_chain_sealed(chains["one.jsonl"])


def test_acts_of_one_call_are_recorded_together_or_not_at_all(tmp_path: Path) -> None:
    journal = FileJournals(tmp_path, "one", lambda: 0.0).at("op")
    acts = [AuditedAct("op", "swap", "a", ("mv", name)) for name in "xyz"]
    with room(900), pytest.raises(Failed, match="the audit trail cannot be written"):
        journal.record_intents(acts)
    journal.record_outcomes(dict.fromkeys(journal.record_intents(acts), ActRun("mv", 0)))
    chains = read(tmp_path / "op" / "audit")
    assert find_broken_records(chains) == ()
    records = map(json.loads, chains["one.jsonl"][1:])
    assert [each.get("of") or each["argv"][1] for each in records] == ["x", "y", "z", 1, 2, 3]


def test_unchanged_audit_trail_is_whole(tmp_path: Path) -> None:
    chains = read(trail(tmp_path))
    assert find_broken_records(chains) == ()
    assert is_chain_sealed(chains["two.jsonl"])


@pytest.mark.parametrize("line", range(1, 7))
@pytest.mark.parametrize("chain", ["one.jsonl", "two.jsonl"])
def test_changed_audit_record_is_found(tmp_path: Path, chain: str, line: int) -> None:
    chains = read(trail(tmp_path))
    record = json.loads(chains[chain][line])
    chains[chain][line] = json.dumps({**record, "time": "2020-01-01"}, sort_keys=True, separators=(",", ":"))
    assert find_broken_records(chains)


@pytest.mark.parametrize("line", range(7))
def test_missing_audit_record_is_found_at_any_position(tmp_path: Path, line: int) -> None:
    chains = read(trail(tmp_path))
    del chains["one.jsonl"][line]
    assert find_broken_records(chains)


def test_reordered_audit_records_are_found(tmp_path: Path) -> None:
    chains = read(trail(tmp_path))
    lines = chains["one.jsonl"]
    lines[2], lines[3] = lines[3], lines[2]
    assert find_broken_records(chains)


def test_missing_audit_chain_is_found(tmp_path: Path) -> None:
    chains = read(trail(tmp_path))
    del chains["one.jsonl"]
    assert "chain one.jsonl is missing" in find_broken_records(chains)[0]


def test_end_cut_from_a_chain_is_found_by_the_seal_of_another_daemon(tmp_path: Path) -> None:
    first, second = (FileJournals(tmp_path, chain, lambda: 0.0).at("op") for chain in ("one", "two"))
    for journal in (first, second, first):  # the second chain begins before the first one ends
        journal.intent(AuditedAct("op", "swap", "a", ("mv", "x")))
    second.seal()
    chains = read(tmp_path / "op" / "audit")
    assert find_broken_records(chains) == ()
    del chains["one.jsonl"][-1]
    assert "chain one.jsonl has lost records" in "".join(find_broken_records(chains))


@pytest.mark.parametrize("later_chain", ["one", "two"])
def test_half_line_of_a_power_cut_stays_and_is_no_damage(tmp_path: Path, later_chain: str) -> None:
    folder = trail(tmp_path, ("one",), seal=True)
    file = folder / "one.jsonl"
    file.write_bytes(torn := file.read_bytes()[:-20])
    assert not is_chain_sealed(read(folder)["one.jsonl"])
    assert "the end of the trail is missing" in find_broken_records(read(folder), 1)[0]
    FileJournal(folder, later_chain, lambda: 0.0).seal()
    assert (find_broken_records(read(folder), 1), file.read_bytes()) == ((), torn)
    texts = {f"audit/{each.name}": each.read_text() for each in folder.iterdir()}
    verification = verify_record("op", OperationRecord("op", str(folder.parent), texts))
    assert "The last line of one.jsonl is unfinished" in describe_intact_trail(verification)


def test_record_that_was_cut_after_the_seal_is_damage(tmp_path: Path) -> None:
    chains = read(trail(tmp_path, ("one", "two"), seal=True))
    chains["one.jsonl"][-1] = chains["one.jsonl"][-1][:20]
    assert "chain one.jsonl has lost records" in find_broken_records(chains)[0]


def test_secrets_in_command_lines_are_not_written_to_audit_trail() -> None:
    assert mask_secrets(("x", "--password=hunter2", "token: abc")) == ["x", "--password=***", "token: ***"]


def test_second_daemon_starts_its_own_audit_chain(tmp_path: Path) -> None:
    directory = trail(tmp_path)
    first = json.loads((directory / "two.jsonl").read_text().splitlines()[0])
    assert list(first["follows"]) == ["one.jsonl"]


def test_operations_leave_no_open_file_and_few_journals(tmp_path: Path) -> None:
    journals = FileJournals(tmp_path, "one", lambda: 0.0)
    for number in range(100):
        journal = journals.at(f"backup-{number}")
        journal.intent(AuditedAct(f"backup-{number}", "stream", "a", ("put", "x")))
        if number % 2:  # a terminated operation is never sealed
            journal.seal()
    assert [each for each in Path("/proc/self/fd").iterdir() if tmp_path in each.resolve().parents] == []
    assert len(journals.in_use) == KEPT_JOURNALS


@pytest.mark.parametrize("still_used", [False, True])
def test_chain_of_operation_continues_after_many_newer_ones(tmp_path: Path, still_used: bool) -> None:
    journals, act = FileJournals(tmp_path, "one", lambda: 0.0), AuditedAct("op", "swap", "a", ("mv", "x"))
    journals.at("op").intent(act)
    users = [journals.at("op")] if still_used else []
    for number in range(KEPT_JOURNALS):
        journals.at(f"backup-{number}")
    for journal in (journals.at("op"), *users):
        journal.intent(act)
    journals.at("op").seal()
    chains = read(tmp_path / "op" / "audit")
    assert find_broken_records(chains) == ()
    assert len(chains["one.jsonl"]) == 4 + len(users)
