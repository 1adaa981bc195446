"""Inventories and scenarios of every release keep working, and so do scripts and dashboards since 0.5.0."""

import copy
from typing import Any

import pytest

from tests.support.released.compatibility import refused_settings, refused_words
from tests.support.released.interface import commands, names, promised_answers, schemas
from tests.support.released.sample_files import PROMISED_VERSIONS, RELEASED, VERSIONS, sample
from worker.scenarios import read_scenario

SCENARIOS = sorted(RELEASED.glob("*/scenarios/*.yaml"))
# The record of 0.5.0 has the names of a running operation for these commands, which answer only with its approval.
NEVER_ANSWERED = {
    (f"quorate {command}", name)
    for command in ("approve", "retry", "skip", "cancel")
    for name in ("attempt", "attempts", "choice", "host", "last_error", "next_attempt", "step", "waits_for")
}
# Each has an upgrade step in the changelog of 0.6.0.
BEFORE_THE_CHANGES = VERSIONS[: VERSIONS.index("0.6.0")]
ANNOUNCED_CHANGES = {
    "inventory": [
        ".clusters.*.backup.compare_mib: its default was 1024, is None",
        (
            ".clusters.*.backup.bundle: its default was {'ca_keys': False, 'paths': [], 'unencrypted': None}, "
            "is {'paths': [], 'unencrypted': None}"
        ),
        ".clusters.*.backup.bundle.ca_keys: its default was False, is None",
    ]
}


@pytest.fixture(scope="module", params=PROMISED_VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    return request.param


def test_every_command_flag_and_default_of_a_release_still_works(version: str) -> None:
    assert list(refused_words(sample(version, "commands"), commands())) == []


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("kind", ["inventory", "scenario"])
def test_every_setting_of_a_release_is_still_accepted(version: str, kind: str) -> None:
    announced = ANNOUNCED_CHANGES.get(kind, []) if version in BEFORE_THE_CHANGES else []
    assert refused_settings(sample(version, "schemas")[kind], schemas()[kind]) == announced


def test_metrics_of_a_release_keep_their_names_kinds_and_labels(version: str) -> None:
    then, now = sample(version, "names")["metrics"], names()["metrics"]
    assert {name: now.get(name) for name in then} == then


@pytest.mark.parametrize("what", ["outcomes", "alerts"])
def test_outcomes_and_alerts_of_a_release_keep_their_names(version: str, what: str) -> None:
    then, now = sample(version, "names")[what], names()[what]
    assert [(kind, name) for kind in then for name in then[kind] if name not in now.get(kind, ())] == []


@pytest.mark.parametrize("what", ["gates", "scenarios"])
def test_gates_and_scenarios_of_a_release_keep_their_names(version: str, what: str) -> None:
    assert sorted(set(sample(version, "names")[what]) - set(names()[what])) == []


def test_exit_codes_of_a_release_keep_their_meaning(version: str) -> None:
    then, now = sample(version, "names")["exit_codes"], names()["exit_codes"]
    assert {kind: now.get(kind) for kind in then} == then


def test_scripts_are_still_promised_every_field_and_exit_code_of_a_release(version: str) -> None:
    then, now = sample(version, "promised"), promised_answers()
    missing = [
        (command, key, value)
        for command, row in then.items()
        for key in row
        for value in row[key]
        if value not in now.get(command, {}).get(key, ()) and (command, value) not in NEVER_ANSWERED
    ]
    assert missing == []


@pytest.mark.parametrize("path", SCENARIOS, ids=lambda path: f"{path.parts[-3]}-{path.stem}")
def test_scenario_files_of_a_release_are_still_read(path: Any) -> None:
    assert read_scenario(path).scenario == path.stem


class TestComparison:
    """That the comparisons above notice what they are there for."""

    def test_commands_may_be_added_to(self) -> None:
        now = commands()
        then = copy.deepcopy(now)
        del then["quorate lay"], then["quorate restore"]["options"]["--without"]
        assert list(refused_words(then, now)) == []

    @pytest.mark.parametrize(
        ("change", "told"),
        [
            (lambda options: options.pop("--snapshot"), "--snapshot: is not taken any more"),
            (lambda options: options["--snapshot"].update(default="oldest"), "default was 'latest', is 'oldest'"),
            (lambda options: options["--snapshot"].update(required=True), "is required now"),
            (lambda options: options["--output"].update(choices=["table"]), "took table, json, takes table"),
            (lambda options: options["--confirm"].update(flag=True), "--confirm: was no flag"),
            (
                lambda options: options.update({"--new": {"name": "new", "spellings": ["--new"], "required": True}}),
                "new is required, and was not known",
            ),
        ],
    )
    def test_a_changed_option_is_noticed(self, change: Any, told: str) -> None:
        then, now = commands(), commands()
        change(now["quorate restore"]["options"])
        assert told in "\n".join(refused_words(then, now))

    @pytest.mark.parametrize(
        ("change", "told"),
        [
            (lambda defs: defs["Cluster"]["properties"].pop("ssh"), ".clusters.*.ssh: there is no such field"),
            (lambda defs: defs["Cluster"]["required"].append("lock_dir"), ".lock_dir: is required now"),
            (lambda defs: defs["Approval"]["properties"]["people"].update(enum=[1]), "takes only [1], took [1, 2]"),
            (lambda defs: defs["Approval"]["properties"]["people"].update(default=2), "its default was 1, is 2"),
            (lambda defs: defs["Approver"]["properties"]["name"].update(maxLength=9), "its maxLength was 64, is 9"),
        ],
    )
    def test_a_narrower_setting_is_noticed(self, change: Any, told: str) -> None:
        then, now = schemas()["inventory"], schemas()["inventory"]
        change(now["$defs"])
        assert told in "\n".join(refused_settings(then, now))
