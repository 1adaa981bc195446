"""`init --add` on an inventory with `defaults` and `include`."""

from dataclasses import replace

import pytest

from quorate.cluster.discovery.backup_settings import Protection
from quorate.cluster.discovery.credential_files import DraftValue, build_tls_values
from quorate.cluster.discovery.inventory_draft import DraftInput, draft_inventory
from quorate.common.errors import BadInput
from quorate.inventory.stores import Store
from tests.support.backup.signing import SIGNING_KEY
from tests.support.cluster.demo_cluster import SSH
from tests.support.daemon.edited_inventory import KIM, OTHER_RECIPIENT, RECIPIENT
from tests.support.daemon.split_inventory import write_cluster_file, write_main_file
from tests.support.node.visited_nodes import visited_node
from worker.inventory_file import load_settings
from worker.service.setup.discovery import InitOptions, format_content, save_inventory
from worker.service.setup.files import SecretFiles
from worker.service.setup.options import read_existing_inventory

NODES = (visited_node("a", answers="a"),)
PROTECTION = Protection("here", Store(directory="/here"), OTHER_RECIPIENT, ("file:/new",), (SIGNING_KEY.public_key,))


def add_prod(main, protection=PROTECTION, **options):
    folder, name = main.parent, DraftValue("prod")
    write_cluster_file(folder, "east")
    existing, _ = read_existing_inventory(main)
    tls = build_tls_values(NODES, "/pki", fetched=True)
    given = DraftInput(name, "/state", "/b", SSH, tls, DraftValue(""), protection=protection)
    draft = draft_inventory(replace(given, ca_keys=options.get("ca_keys", True)), NODES)
    init_options = InitOptions(name, main, folder, folder, folder, existing=existing, **options)
    save_inventory(init_options, format_content(draft, init_options), SecretFiles())
    return load_settings(main)


def test_new_cluster_gets_its_own_file_and_the_rules_of_the_fleet(tmp_path):
    main = write_main_file(tmp_path, trust=[KIM["ssh_key"]], backup={"every": "6h"})
    before, settings = main.read_bytes(), add_prod(main)
    assert (main.read_bytes(), settings.get_cluster_file("prod")) == (before, tmp_path / "clusters/prod.yaml")
    prod, east = settings.get_cluster("prod"), settings.get_cluster("east")
    assert (prod.approval, prod.backup.retention, prod.backup.every) == (east.approval, east.backup.retention, 21600)
    assert (prod.backup.recipients, prod.trust) == ((OTHER_RECIPIENT, RECIPIENT), (*PROTECTION.trust, *east.trust))


def test_what_was_found_on_the_nodes_wins_over_the_defaults(tmp_path):
    ssh = {"port": 2222, "jump": {"host": "gate"}, "connect_timeout_s": 9}
    main = write_main_file(tmp_path, ssh=ssh, distribution="k3s", etcd={"wal_dir": "/wal", "manifest": "/etcd.yaml"})
    prod = add_prod(main).get_cluster("prod")
    assert (prod.ssh.port, prod.ssh.connect_timeout_s) == (SSH.port, 9)
    assert {prod.ssh.jump, prod.distribution, prod.etcd.wal_dir, prod.etcd.manifest} == {None}


def test_no_default_removes_or_displaces_earlier_backups(tmp_path):
    main = write_main_file(tmp_path, backup={"preset": "daily-7", "continuous": "on", "bundle": {"ca_keys": True}})
    careful = replace(PROTECTION, has_backups=True, why_unscheduled="It is empty")
    backup = add_prod(main, careful, ca_keys=False).get_cluster("prod").backup
    assert (backup.retention, backup.schedule, backup.continuous, backup.bundle.ca_keys) == (None, None, None, False)


@pytest.mark.parametrize("ending", ["", "clusters:\n"])
def test_cluster_goes_into_the_main_file_if_no_pattern_says_where(tmp_path, ending):
    main = write_main_file(tmp_path, ["clusters/east.yaml"])
    main.write_text(main.read_text() + ending)
    settings = add_prod(main)
    assert (list(settings.inventory.clusters), settings.get_cluster_file("prod")) == (["prod", "east"], main)


def test_file_with_the_name_of_the_new_cluster_is_not_overwritten(tmp_path):
    write_cluster_file(tmp_path, "other").rename(tmp_path / "clusters/prod.yaml")
    with pytest.raises(BadInput, match=r"prod\.yaml already exists"):
        add_prod(write_main_file(tmp_path))


def test_fleet_that_declines_the_keys_of_the_authorities_keeps_them_out_of_a_new_cluster(tmp_path):
    main = write_main_file(tmp_path, backup={"bundle": {"ca_keys": False}})
    assert add_prod(main).get_cluster("prod").backup.bundle.ca_keys is False
