"""Values of an inventory are read as their author meant them; what is doubtful stays valid, with a warning."""

import shlex
from pathlib import Path

import pytest

from quorate.backup.request import dump_cluster_inventory
from quorate.common.errors import BadInput
from quorate.inventory.fields import parse_duration_s
from quorate.inventory.member_removal import remove_members
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_files, parse_inventory
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.cluster.demo_cluster import INVENTORY

GOOD = INVENTORY.format(state="/state", store="/store")
RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHsKLqeplhpW+uObz5dvMgjz1OxfM/XXUB+VHtZ6isGN"
SECRET = "hunter2"


def with_backup(fields: str) -> str:
    return GOOD.replace("store: here}", f"store: here, {fields}}}")


def with_s3(fields: str) -> str:
    return GOOD.replace("{directory: /store}", f"{{s3: {{bucket: backups, {fields}}}}}")


def with_etcd(fields: str) -> str:
    return GOOD.replace("etcd: {", f"etcd: {{{fields}, ")


def read_demo(text: str) -> Cluster:
    return parse_inventory(text, "q.yaml").clusters["demo"]


def read_refusal(text: str) -> str:
    with pytest.raises(BadInput) as raised:
        parse_inventory(text, "q.yaml")
    return str(raised.value)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("0.1s", 0.1), ("1h30m", 5400), ("1h 30m", 5400), ("1.5h", 5400), ("500ms", 0.5), ("2 d", 172800), ("90", 90)],
)
def test_usual_forms_of_a_duration_are_read(text: str, seconds: float) -> None:
    assert parse_duration_s(text) == seconds
    assert read_demo(with_etcd(f"grace_s: '{text}'")).etcd.grace_s == seconds


@pytest.mark.parametrize(("text", "seconds"), [("15 min", 900), ("1 hour 30 minutes", 5400), ("2 Weeks", 1209600)])
def test_unit_may_be_a_word_and_then_gets_no_warning(text: str, seconds: float) -> None:
    parsed = parse_files(f"{GOOD}    keep: {text}\n", "q.yaml")
    assert (parsed.inventory.clusters["demo"].keep, parsed.list_warnings()) == (seconds, ())


def test_count_of_people_may_stand_in_quotes() -> None:
    assert read_demo(GOOD + '    approval: {people: "2"}\n').approval.people == 2


@pytest.mark.parametrize("spelling", ["1.10", "014", "0x10", "1_000", "1:30", "2026-02-30", "2026-01-01", "1e3"])
def test_text_that_looks_like_a_number_or_date_stays_as_written(spelling: str) -> None:
    assert read_demo(GOOD.replace("name: a,", f"name: a, zone: {spelling},")).members[0].zone == spelling


@pytest.mark.parametrize("account", ["123456789012", "012345670123", "012345678901"])
def test_account_number_needs_no_quotes(account: str) -> None:
    s3 = parse_inventory(with_s3(f"expected_owner: {account}"), "q.yaml").stores["here"].s3
    assert s3 and s3.expected_owner == account


def test_leading_zero_does_not_make_a_count_octal() -> None:
    retention = read_demo(with_backup("retention: {daily: 014, weekly: 08}")).backup.retention
    assert retention and (repr(retention.daily), retention.weekly) == ("14", 8)


@pytest.mark.parametrize("name", ["2024", "no", "007"])
def test_cluster_may_be_named_like_a_number_or_boolean(name: str) -> None:
    assert list(parse_inventory(GOOD.replace("  demo:", f"  {name}:"), "q.yaml").clusters) == [name]


@pytest.mark.parametrize("text", [f"---\n{GOOD}---\n", f"{GOOD}...\n", f"# ours\n---\n---\n{GOOD}--- # end\n"])
def test_empty_documents_around_an_inventory_are_ignored(text: str) -> None:
    assert read_demo(text) == read_demo(GOOD)
    assert [each.name for each in read_demo(remove_members(text, "demo", ["b"])).members] == ["a", "c"]


def test_top_level_extension_key_holds_anchors() -> None:
    text = "x-common: &common {every: 2h}\n" + with_backup("<<: *common")
    assert read_demo(text).backup.every == 7200


@pytest.mark.parametrize("name", ["ETCD_01", "etcd_1", "Etcd-1", "_a-", "1", "etcd@site:1", "zürich", "n" * 253])
def test_member_names_of_etcd_are_accepted_and_safe_in_shell_and_path(name: str) -> None:
    member = read_demo(GOOD.replace("name: a, host: 127.0.0.1", f'name: "{name}", host: etcd_1.lan')).members[0]
    assert (member.name, member.host) == (name, "etcd_1.lan")
    assert list(shlex.shlex(name, posix=True, punctuation_chars=True)) == [name] or shlex.quote(name) == name
    assert Path("/bundle", name).parent == Path("/bundle")


@pytest.mark.parametrize("name", ["a b", "a/b", "..", "-a", "a,b", "a=b", "$(id)", "a;b", "a\\n", "", "ü" * 127])
def test_member_name_that_could_change_a_command_or_path_is_refused(name: str) -> None:
    assert "members.0.name: expected letters, digits" in read_refusal(GOOD.replace("name: a,", f'name: "{name}",'))


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (with_backup("schedule: 1h"), "backup.schedule: expected {every: 1h} or {cron:"),
        (with_backup("retention: 7"), "backup.retention: must be a mapping of fields"),
        (with_backup("retention: {keep_within: 1y}"), "in days, such as 180d or 365d"),
        (with_backup("retention: {keep_within: 6M}"), "in days, such as 180d or 365d"),
        (with_backup("every: 2026-02-30"), "backup.every: expected a duration"),
        (with_backup(f"every: {'9' * 400}"), "backup.every: expected a duration"),
        (with_backup("every: “1h”"), "found '“1h”'; YAML keeps curly quotes"),
        (with_backup("every: !!int x"), "q.yaml:14: YAML cannot read this value"),
        (with_backup("every: "), "backup.every: is empty"),
        (with_backup("identities: ['file:~/.ssh/id']"), "~ and variables are not expanded"),
        (with_backup("identities: [/etc/age.key]"), "write file: before the path"),
        (GOOD.replace('["http://127.0.0.1:11"]', "'http://127.0.0.1:11'"), "client_urls: must be a list: write ["),
        (GOOD.replace("name: a,", "name: a, zone: no,"), "zone: must be text: put it in quotes"),
        (GOOD.replace("store: here}", "store: 7}"), "refers to the store '7'"),
        (GOOD.replace("    etcd:", "\tetcd:"), "q.yaml:9: not YAML: the line is indented with a tab"),
        (GOOD.replace("state_dir: ", "state_dir:\xa0"), "q.yaml:2: not YAML: the line has a no-break space"),
        (GOOD.replace("  here:", "\xa0\xa0here:"), "q.yaml:5: the line has a no-break space"),
        (f"```yaml\n{GOOD}```\n", "q.yaml:1: not YAML: remove the ``` of Markdown"),
        (GOOD.replace("/state\n", "{{ state }}\n"), "q.yaml:2: a list or a mapping stands in place of a key"),
        (GOOD.replace("stores:", "stores:\x1a"), "q.yaml:4: not YAML: remove the control character U+001A"),
        (f"{GOOD}---\n{GOOD}", "q.yaml:16: a second document begins here"),
        (GOOD + "    colour:\n", "q.yaml:15: clusters.demo.…: unknown field without a value"),
        (GOOD + "    sandbox: {host: [a]}\n", "sandbox.host: must be text"),
    ],
    ids=lambda value: value[-30:],
)
def test_refusal_says_what_to_write(text: str, advice: str) -> None:
    assert advice in read_refusal(text)


@pytest.mark.parametrize(
    "text",
    [
        GOOD + f"notify: {{webhooks: ['https://hooks.example/{SECRET}']}}\n",
        GOOD + f"notify: {{webhooks: [{{https://hooks.example/{SECRET}}}]}}\n",
        GOOD + f"notify: {{webhooks: 'https://hooks.example/{SECRET}'}}\n",
        GOOD + f"notify: https://hooks.example/{SECRET}\n",
        GOOD + f"    trust: ['{SECRET}']\n",
        GOOD + f"    approval: {{approvers: [{{name: kim, ssh_key: {SECRET}}}]}}\n",
        with_backup(f"identities: AGE-SECRET-KEY-{SECRET}"),
        with_backup(f"recipients: [AGE-SECRET-KEY-{SECRET}]"),
        with_backup(f"every: {SECRET}{'Qx7' * 10}"),
        with_etcd(f"auth: 'root:{SECRET}'"),
        with_etcd(f"auth: {{root:{SECRET}}}"),
        with_etcd("auth: {user: root, password: 48151623}"),
        with_etcd(f"auth: {{user: root, password: Tr0ub,{SECRET}}}"),
        with_etcd(f"auth: {{user: root, password: !{SECRET} }}"),
        with_etcd(f"auth: {{user: root, password: *{SECRET} }}"),
        with_etcd(f"auth: {{user: root, password: @{SECRET} }}"),
        with_s3(f"endpoint: 'key:{SECRET}@minio:9000'"),
        GOOD.replace("http://127.0.0.1:11", f"http://root:{SECRET}@127.0.0.1"),
        GOOD.replace("http://127.0.0.1:11", f"http://root:{SECRET}/x@127.0.0.1:11"),
        GOOD.replace("127.0.0.2:11", "127.0.0.1:11").replace("http://", f"http://root:{SECRET}@"),
    ],
    ids=range(20),
)
def test_no_message_quotes_a_secret(text: str) -> None:
    message = read_refusal(text)
    assert message.startswith("q.yaml:")
    assert SECRET not in message and "48151623" not in message


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        (with_backup("retention: {keep_within: 90}"), "14: clusters.demo.backup.retention.keep_within: 90 has no"),
        (with_backup("retention: {keep_within: 6m}"), "360 seconds, which is less than an hour, so no backup is"),
        (with_backup("retention: {keep_within: 3650}"), "3650 has no unit and is read as 3650 seconds"),
        (with_backup("every: 1d, retention: {keep_within: 2h}"), "shorter than the 1d between two backups"),
        (with_backup("retention: {daily: yes}"), "retention.daily: yes is read as 1: write a number"),
        (with_backup("retention: {daily: 1:30}"), "retention.daily: 1:30 is read as 90: write a number"),
        (with_backup("every: 1:30"), "backup.every: 1:30 has no unit and is read as 90 seconds"),
        (with_backup("every: .nan"), "backup.every: .nan is no usable duration"),
        (with_backup("bundle: "), "backup.bundle: is empty, which switches the bundle off"),
        (with_backup(f"recipients: [{RECIPIENT[:-4]}]"), "recipients.0: this key is cut short or mistyped"),
        (with_backup(f"recipients: [{SSH_KEY[:-4]}]"), "recipients.0: this key is cut short or mistyped"),
        (with_s3("access_key: env:KEY"), "5: stores.here.s3: has only one of access_key and secret_key"),
        (with_s3("prefix: a//b"), "stores.here.s3.prefix: has an empty part"),
        (GOOD + "    keep: 90\n", "15: clusters.demo.keep: 90 has no unit"),
        (GOOD + "    keep: 6m\n", "demo.keep: 6m is read as minutes: write 180d for months, or 6min for minutes"),
        (with_backup("verify_within: 1m"), "verify_within: 1m is read as minutes"),
        (GOOD + "    approval: {approvers: [“kim”]}\n", "15: clusters.demo.approval.approvers.0.name: YAML keeps"),
        (GOOD + "console: {people: [{name: “kim”}]}\n", "console.people.0.name: YAML keeps curly quotes"),
        (GOOD + "    keep: -1\n", "clusters.demo.keep: -1 is no usable duration"),
        (GOOD + "    approval: {expires: -60}\n", "approval.expires: -60 is no usable duration"),
        (GOOD + "    approval: {approvers: ['kim, lee']}\n", "approvers.0: 'kim, lee' is one person"),
        ("x-a: &a {every: 90}\n" + with_backup("<<: *a"), "q.yaml:1: clusters.demo.backup.every: 90 has no unit"),
    ],
    ids=lambda value: value[-30:],
)
def test_doubtful_value_stays_valid_with_a_warning(text: str, warning: str) -> None:
    assert warning in "\n".join(parse_files(text, "q.yaml").list_warnings())


def test_sound_inventory_and_its_copy_in_a_bundle_have_no_warning() -> None:
    text = with_backup(f"preset: daily-7, bundle: off, recipients: [{RECIPIENT}, {SSH_KEY} kim@laptop]")
    text = text.replace("etcd: {", "etcd: {grace_s: 2, ") + "    keep: 0\n    approval: {people: 2}\n"
    parsed = parse_files(text, "q.yaml")
    inventory, warnings = parsed.inventory, parsed.list_warnings()
    copy = dump_cluster_inventory(inventory, "demo", inventory.clusters["demo"])
    assert warnings == ()
    parsed_copy = parse_files(copy, "q.yaml")
    assert (parsed_copy.inventory, parsed_copy.list_warnings()) == (inventory, ())


def test_long_list_of_mistakes_is_cut() -> None:
    lines = read_refusal(GOOD + "".join(f"field{number}: 1\n" for number in range(130))).splitlines()
    assert (len(lines), lines[-1]) == (101, "q.yaml: and 30 more")


def test_validate_prints_warnings_and_exits_0(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    cli.config.write_text(cli.config.read_text() + "    keep: 90\n")
    code, out, err = cli("config", "validate")
    assert (code, "is valid" in out) == (0, True)
    assert err.startswith(f"warning: {cli.config}:15: clusters.demo.keep: 90 has no unit")
    assert cli.json("config", "validate")[1]["warnings"] == [err.removeprefix("warning: ").strip()]
