"""Flags are changed where people write them, files are replaced and put back, and the inventory loses members."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml

from quorate.common.errors import BadInput
from quorate.inventory.member_removal import remove_members
from quorate.inventory.parser import parse_inventory
from quorate.node.facts.file_listing import build_file_listing, parse_file_listing
from quorate.node.flags.flag_edit import SettingsEdit, plan_edit, set_flag
from quorate.node.supervision.process_restart import ProcessRestart
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Command
from tests.support.cluster.demo_cluster import INVENTORY

FLAG, OLD, NEW = "listen-peer-urls", "https://10.0.0.1:2380,https://[::1]:2380", "https://10.0.0.9:2380"


@pytest.mark.parametrize(
    "form",
    [
        "ExecStart=/usr/bin/etcd \\\n  --listen-peer-urls=URL \\\n  --name=a\n",
        "ExecStart=/usr/bin/etcd -listen-peer-urls URL\\\n --name a\n",
        'exec etcd --listen-peer-urls "URL" "$@"\n',
        'Environment="ETCD_LISTEN_PEER_URLS=URL" ETCD_NAME=a\n',
        "#ETCD_LISTEN_PEER_URLS=x\r\nETCD_LISTEN_PEER_URLS='URL'\r\n",
        "name: a\nlisten-peer-urls: URL  # ours\n",
        "    - --listen-peer-urls=URL\n    # - --listen-peer-urls=x\n",
        "    - --listen-peer-urls\n    - URL\n",
        '"command": ["etcd", "--listen-peer-urls=URL", "--listen-peer-urls-more=x"]',
        "--listen-peer-urls URL --x=${ETCD_LISTEN_PEER_URLS}",
    ],
)
def test_only_the_value_of_the_flag_changes(form: str) -> None:
    texts = {"/f": re.sub(r"\bURL\b", OLD, form)}
    edit = plan_edit(texts | {"/other": "[Service]\n"}, {FLAG: NEW})
    assert edit.files == ("/f",)
    assert (edited := edit.apply(texts)) == {"/f": texts["/f"].replace(OLD, NEW)}
    assert edit.apply(edited) == {}


@pytest.mark.parametrize(
    ("text", "edited"),
    [
        ("ExecStart=etcd --data-dir /d\n", "ExecStart=etcd --listen-peer-urls=X --data-dir /d\n"),
        ('ARGS="--name=a"\n', 'ARGS="--listen-peer-urls=X --name=a"\n'),
        ('  - "--name=a"\n', '  - --listen-peer-urls=X\n  - "--name=a"\n'),
        ("Environment=ETCD_NAME=%H\n", "Environment=ETCD_LISTEN_PEER_URLS=X\nEnvironment=ETCD_NAME=%H\n"),
        ("export ETCD_NAME=a\n", "export ETCD_LISTEN_PEER_URLS=X\nexport ETCD_NAME=a\n"),
        ("name: a\r\n", "listen-peer-urls: X\r\nname: a\r\n"),
    ],
)
def test_flag_that_is_set_nowhere_is_written_like_its_neighbour(text: str, edited: str) -> None:
    assert set_flag({"/f": text}, FLAG, "X") == {"/f": edited}


PACKAGED = {
    "/usr/lib/systemd/system/etcd.service": "Environment=ETCD_DATA_DIR=/d\nEnvironmentFile=-/etc/default/%p\n"
}


@pytest.mark.parametrize(
    ("text", "edited"),
    [
        ('# ETCD_NAME="default"', '# ETCD_NAME="default"\nETCD_LISTEN_PEER_URLS=X\n'),
        ("ETCD_NAME=a\n", "ETCD_LISTEN_PEER_URLS=X\nETCD_NAME=a\n"),
    ],
)
def test_new_flag_goes_into_the_file_of_variables_and_not_into_a_packaged_unit(text: str, edited: str) -> None:
    variables = {"/etc/default/etcd": text}
    edit = plan_edit(PACKAGED | variables, {FLAG: "X"})
    assert (edit.files, edit.apply(variables)) == (("/etc/default/etcd",), {"/etc/default/etcd": edited})
    assert plan_edit(PACKAGED, {FLAG: "X"}).files == ()


def test_image_of_another_container_or_a_longer_tag_stays() -> None:
    text = "image: etcd:3.5.1\nimage: 'etcd:3.5.12'\nimage: my-etcd:3.5.1\n"
    edit = SettingsEdit(("/f",), images=("etcd:3.5.1", "etcd:3.5.12"))
    assert edit.apply({"/f": text}) == {"/f": text.replace("3.5.1\n", "3.5.12\n", 1)}


def run(*commands: Command) -> str:
    return "".join(
        subprocess.run(each.argv, input=each.stdin, text=True, capture_output=True, check=True).stdout
        for each in commands
    )


@pytest.fixture
def restart(tmp_path: Path) -> ProcessRestart:
    return ProcessRestart(SystemdUnit("etcd", "etcd.service"), str(tmp_path / "home"))


def test_files_links_and_added_programs_are_as_before_after_an_undo(restart: ProcessRestart, tmp_path: Path) -> None:
    unit, link, added, new = (tmp_path / name for name in ("a unit", "etcd", "etcdutl", "new"))
    unit.write_bytes(b"# J\xfcrgen\r\n--name=a\r\n")
    unit.chmod(0o640)
    new.write_text("program")
    link.symlink_to(unit.name)
    for name in "bc":  # a second attempt must not keep the files of the first
        texts = SettingsEdit((), (("name", name),)).apply(parse_file_listing(run(build_file_listing(str(unit)))))
        run(
            *restart.write(*texts.popitem()),
            *restart.install(str(link), str(new)),
            *restart.install(str(added), str(new)),
        )
    assert (unit.read_bytes(), unit.stat().st_mode & 0o777, link.read_text()) == (
        b"# J\xfcrgen\r\n--name=c\r\n",
        0o640,
        "program",
    )
    run(*restart.put_back(), *restart.put_back())
    assert (unit.read_bytes(), link.readlink().name) == (b"# J\xfcrgen\r\n--name=a\r\n", unit.name)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a unit", "etcd", "home", "new"]


def test_file_stays_whole_if_the_connection_breaks_while_it_is_sent(restart: ProcessRestart, tmp_path: Path) -> None:
    (unit := tmp_path / "unit").write_text("old")
    write = restart.write(str(unit), "a new text")[-1]
    with pytest.raises(subprocess.CalledProcessError):
        run(Command(write.argv, stdin=write.stdin[:8]))
    assert unit.read_text() == "old"


TEXT = INVENTORY.format(state="/state", store="/store") + (
    '    # ours\n    kubernetes: {kubeconfig: "file:/k", api_urls: ["https://127.0.0.1:1", "https://127.0.0.2:1"]}\n'
)
FORMS = {
    "lines": TEXT,
    "windows": "\ufeff" + TEXT.replace("\n", "\r\n"),
    "blocks": yaml.safe_dump(yaml.safe_load(TEXT)),
    "brackets": yaml.safe_dump(yaml.safe_load(TEXT), default_flow_style=True),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(("names", "left"), [("ac", "b"), ("bc", "a")])
def test_removed_members_leave_the_inventory_with_their_api_servers(form: str, names: str, left: str) -> None:
    edited = remove_members(FORMS[form], "demo", names)
    cluster = parse_inventory(edited, "quorate.yaml").clusters["demo"]
    assert [each.name for each in cluster.members] == [left]
    assert cluster.kubernetes.api_urls == (f"https://{cluster.members[0].host}:1",)
    assert ("# ours" in edited) == ("# ours" in FORMS[form])


def test_inventory_whose_members_another_cluster_refers_to_is_not_edited() -> None:
    with pytest.raises(BadInput, match="other entries"):
        remove_members(TEXT.replace("  demo:", "  demo: &same") + "  other: *same\n", "demo", "c")
