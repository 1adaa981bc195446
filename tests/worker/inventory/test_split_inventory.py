"""`defaults` and `include`: what they mean, where mistakes are reported, and what reads or edits such files."""

import os
import re
from operator import attrgetter

import pytest

from quorate.common.errors import BadInput
from quorate.inventory.file_schema import build_schema
from quorate.inventory.parser import parse_inventory
from tests.support.backup.signing import SIGNING_KEY
from tests.support.daemon.split_inventory import format_place, write_cluster_file, write_main_file
from tests.support.repository import ROOT
from worker.daemon.inventory_reload import FILES_PER_POLL, QUIET_POLLS, InventoryInForce, InventoryWatch
from worker.inventory_file import load_settings
from worker.service.kit import read_whole_inventory


def read_error(main):
    with pytest.raises(BadInput) as caught:
        load_settings(main)
    return str(caught.value)


@pytest.fixture
def main(tmp_path):
    (tmp_path / "state").mkdir()
    for name in ("east", "west"):
        write_cluster_file(tmp_path, name)
    return write_main_file(tmp_path)


@pytest.mark.parametrize(
    ("section", "default", "own", "expected"),
    [
        ("ssh", {"port": 2222}, {"user": "kim"}, {"port": 2222, "user": "kim"}),
        ("ssh", {"certificate": "file:/cert"}, {"identity": "agent"}, {"certificate": None}),
        ("ssh", {"jump": {"host": "x", "port": 2}}, {"jump": {"host": "y"}}, {"jump.port": 22}),
        ("etcd", {"unit": "etcd.service"}, {"manifest": "/etcd.yaml"}, {"process": "/etcd.yaml"}),
        ("backup", {}, {"copies": [], "retention": None}, {"stores": ("here",), "retention": None}),
        ("backup", {}, {"retention": {"daily": 9}}, {"retention.daily": 9, "retention.monthly": 12}),
        ("backup", {}, {"preset": "daily-7"}, {"retention.monthly": 0}),
        ("backup", {"schedule": {"every": "6h"}}, {"schedule": True}, {"expected_s": 21600}),
        ("backup", {"schedule": {"every": "6h"}}, {"schedule": False}, {"schedule": None}),
        ("backup", {"schedule": {"every": "6h"}}, {"schedule": {"cron": "0 2 * * *"}}, {"expected_s": 86400}),
        ("backup", {"preset": "daily-7"}, {"preset": "daily-7"}, {"retention.monthly": 0}),
        ("backup", {"preset": "daily-7"}, {"schedule": {"jitter": "1m"}}, {"expected_s": 86400}),
        ("backup", {"preset": "daily-7"}, {"preset": None}, {"schedule": None}),
        ("remedies", False, {"nospace": "act"}, {"default": "off", "nospace": "act"}),
        ("remedies", {"nospace": "act"}, False, {"default": "off", "nospace": None}),
        ("drills", {"kit": "/kit"}, "allowed", {"allowed": True, "kit": "/kit"}),
        ("sandbox", {}, {"on_member": True}, {"host": None}),
    ],
)
def test_own_settings_are_merged_with_the_defaults(tmp_path, section, default, own, expected):
    write_cluster_file(tmp_path, "east", **{section: own})
    cluster = load_settings(write_main_file(tmp_path, **{section: default})).get_cluster("east")
    assert {name: attrgetter(f"{section}.{name}")(cluster) for name in expected} == expected


def test_defaults_of_an_included_file_count_only_there(main):
    write_main_file(main.parent, labels={"team": "db", "region": "eu"})
    east = write_cluster_file(main.parent, "east", labels={"tier": 1})
    east.write_text(east.read_text() + "defaults: {labels: {region: us, tier: 2}}\n")
    assert [each.labels for each in load_settings(main).inventory.clusters.values()] == [
        {"team": "db", "region": "us", "tier": "1"},
        {"team": "db", "region": "eu"},
    ]


def test_example_of_the_manual_is_valid(tmp_path):
    example = (ROOT / "docs/reference/large-fleets.md").read_text().partition("### Defaults")[0]
    main, included = re.findall(r"(?s)```yaml\n(.*?)```", example)
    write_cluster_file(tmp_path, "payments").write_text(included)
    (tmp_path / "quorate.yaml").write_text(main)
    retention = load_settings(tmp_path / "quorate.yaml").get_cluster("payments").backup.retention
    assert (retention.hourly, retention.daily) == (24, 90)


def test_cluster_without_labels_has_none_in_its_payload(main):
    assert "labels" not in load_settings(main).get_cluster("east").model_dump()


def test_each_mistake_is_reported_once_where_it_is_written(main):
    write_main_file(main.parent, ssh={"prot": 22})
    west = write_cluster_file(main.parent, "west", backup={"store": "gone"}, objectives={"rto": "1h"})
    stores = "stores that exist: foreign, here, second"
    assert read_error(main).splitlines() == [
        f"{format_place(main, 'prot')}: defaults.ssh.prot: unknown field; did you mean `port`? (for east, west)",
        f"{format_place(west, 'gone')}: clusters.west.backup.store: is 'gone'; {stores}",
        f"{format_place(west, 'objectives')}: clusters.west.objectives.rpo: is missing",
    ]


def test_warnings_name_the_file_of_the_value(main):
    write_main_file(main.parent, ["clusters/*.yaml", "clusters/*.yml"], keep=90)
    west = write_cluster_file(main.parent, "west", keep=120)
    places = [each.partition(": ")[0] for each in load_settings(main).warnings]
    assert places == [format_place(main, "keep"), format_place(main, ".yml"), format_place(west, "keep")]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "x.yaml: expected a mapping with `clusters`"),
        (b"x: {members: []}", "x.yaml:1: clusters: is missing"),
        (b"clusters:\n\tx: 1", "x.yaml:2: not YAML: the line is indented with a tab"),
        (b"clusters: {}\n# \xfc", "x.yaml:2: byte 0xfc is not UTF-8"),
        (b"clusters: {}\nclusters: {}", "x.yaml:2: clusters: appears twice"),
        (b"clusters: {}\ninclude: [y.yaml]", "x.yaml:2: include: belongs in the main file"),
        (b"clusters: {}\ndefaults: {members: []}", "x.yaml:2: defaults.members: clusters cannot share"),
        (b"clusters:\n  east: {}", "x.yaml:2: clusters.east: appears twice: it is also in "),
        (b"clusters:\n  x:", "x.yaml:2: clusters.x: is empty"),
        (b"clusters:\n  X: {}", "x.yaml:2: clusters.X.[key]: must match"),
        (b"clusters:\n  x:\n    approval:", "x.yaml:3: clusters.x.approval: is empty"),
        (b"clusters:\n  x:\n    labels: {a: 'b,c'}", "x.yaml:3: clusters.x.labels.a: expected 1 to 63"),
    ],
)
def test_broken_included_file_is_named(main, content, message):
    (main.parent / "clusters/x.yaml").write_bytes(content)
    assert message in read_error(main)


@pytest.mark.parametrize(
    ("include", "message"),
    [
        ("clusters/*.yaml", "must be a list"),
        (["clusters/*"], "with the ending of the files"),
        (["clusters"], "is not a file"),
        (["pipe.yaml"], "is not a file"),
        (["gone/*.yaml"], "gone: No such file"),
        (["gone.yaml"], "gone.yaml: No such file"),
        (["clusters/*.yml"], "matches no file with a cluster"),
    ],
)
def test_unusable_pattern_is_refused_at_its_line(main, include, message):
    os.mkfifo(main.parent / "pipe.yaml")
    error = read_error(write_main_file(main.parent, include))
    assert error.startswith(f"{main}:") and ": include" in error and message in error


def test_patterns_skip_hidden_files_the_main_file_and_second_matches(main):
    write_cluster_file(main.parent, "deep", "clusters/eu/1")
    write_cluster_file(main.parent, "old", "clusters/.trash")
    write_main_file(main.parent, ["**/*.yaml", "*/east.yaml", f"{main.parent}/clusters/west.yaml"])
    (link := main.parent / "state/link").symlink_to(main)
    assert list(load_settings(link).inventory.clusters) == ["east", "west", "deep"]


def test_inventory_of_a_kit_needs_no_other_file(main):
    write_main_file(main.parent, backup={"schedule": "on", "bundle": "off"}, labels={"zone": "1.10"})
    main.write_text(main.read_text() + "console: on\n")
    settings = load_settings(main)
    assert parse_inventory(read_whole_inventory(settings, "").decode(), "kit") == settings.inventory


def test_inventory_of_a_kit_trusts_the_machine_that_has_made_it(main):
    kit = parse_inventory(read_whole_inventory(load_settings(main), SIGNING_KEY.public_key).decode(), "kit")
    assert {each.trust for each in kit.clusters.values()} == {(SIGNING_KEY.public_key,)}


@pytest.mark.parametrize("included", [False, True])
def test_schema_does_not_require_what_defaults_may_give(included):
    schema = build_schema(included=included)
    (cluster,) = schema["properties"]["clusters"]["patternProperties"].values()
    assert cluster == {"$ref": "#/$defs/PartialCluster", "required": ["members"]}
    assert "required" not in schema["$defs"]["PartialSsh"]
    assert "name" in schema["$defs"]["Member"]["required"]


class TestDaemon:
    @pytest.fixture
    async def watch(self, main):
        watch = InventoryWatch(InventoryInForce(load_settings(main)))
        await self.settle(watch)
        return watch

    @staticmethod
    async def settle(watch, polls=QUIET_POLLS + 1):
        for _ in range(polls):
            await watch.poll()
        return watch.inventory.status.outcome, list(watch.inventory.settings.inventory.clusters)

    async def test_new_and_removed_files_take_effect(self, main, watch):
        north = write_cluster_file(main.parent, "north")
        assert await self.settle(watch) == ("applied", ["east", "north", "west"])
        north.unlink()
        assert await self.settle(watch) == ("applied", ["east", "west"])

    async def test_weaker_rule_in_an_included_file_or_in_the_defaults_waits(self, main, watch):
        write_cluster_file(main.parent, "west", approval={"people": 1})
        assert (await self.settle(watch))[0] == "waiting"
        assert watch.inventory.status.weakening == ("clusters.west.approval demands less",)
        write_main_file(main.parent, approval={"people": 1})
        assert ((await self.settle(watch))[0], len(watch.inventory.status.weakening)) == ("waiting", 2)

    async def test_files_of_a_pattern_that_is_not_in_force_yet_are_watched(self, main, watch):
        write_main_file(main.parent, ["clusters/*.yaml", "more/*.yaml"])
        assert await self.settle(watch) == ("broken", ["east", "west"])
        write_cluster_file(main.parent, "north", "more", keep="soon")
        await self.settle(watch)
        assert "north.yaml:3" in watch.inventory.status.error
        write_cluster_file(main.parent, "north", "more")
        assert await self.settle(watch) == ("applied", ["east", "west", "north"])

    async def test_edit_among_many_files_takes_effect(self, main, watch):
        for number in range(2 * FILES_PER_POLL):
            (main.parent / f"clusters/{number}.yaml").write_text("clusters: {}")
        await self.settle(watch)
        write_cluster_file(main.parent, "west", keep="40d")
        await self.settle(watch, QUIET_POLLS + 2)
        assert watch.inventory.status.changed == ("clusters.west.keep",)

    async def test_person_leaves_the_console_without_a_confirmation(self, main, watch):
        text = main.read_text()
        for name in ("kim", "lee"):
            main.write_text(f"{text}console: {{people: [{{name: {name}, may: operate}}]}}\n")
            await self.settle(watch)
            assert [each.name for each in watch.inventory.settings.inventory.console.people] == [name]
