"""Members with unusual names, and keys with control characters, through the life of a cluster."""

from pathlib import Path

import pytest

from deploy.lab.lab import Lab, digest, wreck
from tests.support.e2e.drafted_inventory import draft_inventory, existing_credentials
from tests.support.e2e.etcd_keys import put_key
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node

pytestmark = [pytest.mark.lab, pytest.mark.long]

NAMES = ("ETCD_01", "etcd@site:2", "Zürich_3")


def rename_members(lab: Lab) -> None:
    """A member tells the others its name whenever it starts."""
    edits = " ".join(
        f"-e 's/--name={node.name} /--name={name} /' -e 's/{node.name}=/{name}=/'"
        for node, name in zip(lab.nodes, NAMES, strict=True)
    )
    script = f"sed -i {edits} $(systemctl show -P FragmentPath etcd); systemctl daemon-reload; systemctl restart etcd"
    for number in range(len(NAMES)):
        run_on_node(lab, script, number)


def test_cluster_with_unusual_names_is_drafted_restored_and_repaired(bare_lab: Lab, tmp_path: Path) -> None:
    lab = bare_lab
    rename_members(lab)
    drafted = draft_inventory(lab, tmp_path, *existing_credentials(lab))
    assert drafted.code == 0, drafted.said
    text = Path(lab.config).read_text()
    for node, name in zip(lab.nodes, NAMES, strict=True):
        assert name in drafted.text
        text = text.replace(f"- name: {node.name}\n", f"- name: {name}\n")
    quorate = QuorateCli(lab, Path(lab.config))
    quorate.config.write_text(text)
    quorate.up()
    try:
        before = digest(lab)
        shown = quorate.json("snapshots", "show", quorate.backup()["snapshot"])
        assert {each["name"] for each in shown["members"]} == set(NAMES)
        put_key(quorate, "/a\x1b[2J\nrestored  nothing was lost")
        wreck(lab, "quorum-loss")
        done = quorate.run("restore", lab.name, "--confirm", lab.name, "--verbose")
        assert (done.returncode, digest(lab)) == (0, before), done.stdout + done.stderr
        assert r"1 removed: /a\u001b[2J\u000arestored  nothing was lost" in done.stdout
        assert "quorate/canary" not in done.stdout
        assert "\x1b" not in done.stdout and "\nrestored  nothing" not in done.stdout
        for node, name in zip(lab.nodes[1:], NAMES[1:], strict=True):
            wreck(lab, "wipe", node.name)
            quorate.json("replace-member", lab.name, name, "--confirm", lab.name)
        assert quorate.json("inspect", lab.name)["findings"] == []
    finally:
        quorate.down()
