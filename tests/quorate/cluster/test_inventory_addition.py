"""`init --add` inserts lines into an inventory, and every other byte stays."""

import codecs
import re
from collections.abc import Callable

import pytest

from quorate.cluster.discovery.inventory_addition import add_cluster
from quorate.common.errors import BadInput
from quorate.inventory.writer import InventoryEntry, build_entry

INVENTORY = """\
# Zürich
apiVersion: quorate/v1
state_dir: /state
x-ssh: &ssh {user: root, identity: "file:/id", known_hosts: /hosts}
stores:
  here:
    directory: /backups   # the NAS

# All clusters.
clusters:
  prod:
    etcd: {data_dir: /var/lib/etcd}
    members:
      - {name: a, host: a, peer_urls: ["http://a:2380"], client_urls: ["http://a:2379"]}
    backup: {store: here}
    ssh: *ssh
    # sandbox: later
"""
STORE = InventoryEntry("there", fields=(InventoryEntry("directory", "/other"),))


def build_cluster(name: str = "stage", host: str = "b") -> InventoryEntry:
    member = {"name": host, "host": host, "peer_urls": (f"http://{host}:2380",), "client_urls": (f"http://{host}:1",)}
    settings = {
        "ssh": {"user": "root", "identity": "file:/id", "known_hosts": "/hosts"},
        "etcd": {"data_dir": "/var/lib/etcd"},
        "members": (member,),
        "backup": {"store": "there"},
    }
    marked = InventoryEntry("environment", "staging", decide="Check it.")
    return InventoryEntry(name, fields=(*build_entry(name, settings).fields, marked))


def indent_by_four(text: str) -> str:
    return re.sub(r"(?m)^ +", lambda found: found[0] * 2, text)


def put_stores_last(text: str) -> str:
    stores = text[text.index("stores:") : text.index("# All")]
    return text.replace(stores, "") + stores.rstrip()


FORMS: dict[str, Callable[[str], bytes]] = {
    "plain": str.encode,
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "bom": lambda text: text.encode("utf-8-sig"),
    "utf-16-be": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "four spaces": lambda text: indent_by_four(text).encode(),
    "indented root": lambda text: re.sub(r"(?m)^(?=.)", "  ", text).encode(),
    "no final newline": lambda text: text.rstrip().encode(),
    "alias without final newline": lambda text: text.partition("\n    # sandbox")[0].encode(),
    "document marks": lambda text: f"---\n{text}...\n".encode(),
    "anchor on the section": lambda text: text.replace("clusters:\n", "clusters: &all  # ours\n").encode(),
    "stores last": lambda text: put_stores_last(text).encode(),
}


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_added_cluster_keeps_every_other_byte(form: Callable[[str], bytes]) -> None:
    before = form(INVENTORY)
    added = add_cluster(before, "q.yaml", build_cluster(), STORE)
    assert (list(added.inventory.clusters), list(added.inventory.stores)) == (["prod", "stage"], ["here", "there"])
    encoding = "utf-16-be" if before.startswith(codecs.BOM_UTF16_BE) else "utf-8"
    old, new = before.decode(encoding), added.data.decode(encoding)
    remaining = iter(new.splitlines())
    assert all(line in remaining for line in old.splitlines())
    assert set(re.findall(r"\r\n|\r|\n", new)) == set(re.findall(r"\r\n|\r|\n", old))
    assert new[-1].isspace() == old[-1].isspace()
    (decision,) = added.decisions
    assert (decision.field, "DECIDE" in new.splitlines()[decision.line - 1]) == ("clusters.stage.environment", True)


def test_added_entries_follow_indentation_and_leave_comments_with_their_section() -> None:
    text = add_cluster(indent_by_four(INVENTORY).encode(), "q.yaml", build_cluster(), STORE).data.decode()
    assert "# the NAS\n    there:\n        directory: /other\n\n# All clusters.\n" in text
    assert "        # sandbox: later\n    stage:\n        ssh:\n" in text


def test_name_that_yaml_reads_as_number_stays_text() -> None:
    assert "1.10" in add_cluster(INVENTORY.encode(), "q.yaml", build_cluster("1.10"), STORE).inventory.clusters


@pytest.mark.parametrize(
    ("text", "cluster", "message"),
    [
        (INVENTORY, build_cluster(host="a"), "has this cluster already, under the name prod"),
        (INVENTORY, build_cluster("prod"), "prod cannot be added"),
        (
            re.sub("stores:\n.*\n.*\n", "stores: {here: {directory: /b}}\n", INVENTORY),
            build_cluster(),
            "q.yaml:5: `stores` is written between braces",
        ),
        (INVENTORY.replace("stores:", "x-stores: &all") + "stores: *all\n", build_cluster(), "`stores` is an alias"),
    ],
)
def test_addition_is_refused_with_its_reason(text: str, cluster: InventoryEntry, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        add_cluster(text.encode(), "q.yaml", cluster, STORE)
