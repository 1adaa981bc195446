"""Lose all machines, and go on with new ones, as the pages about a lost site say."""

import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from deploy.lab.lab import add_blank_machine, join_worker
from deploy.lab.lost_site import NEW
from deploy.lab.node_access import get_container, run_checked
from deploy.lab.quorate_yaml import build_member_entry
from deploy.lab.virtual_ip import SECOND_HOST, get_virtual_ip
from deploy.lab.workloads import VOLUME, fill_volume, run_pod_on
from tests.tools.year.administrator import delete_node
from tests.tools.year.site import CommandError

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, Node
    from tests.tools.year.site import Site

FIRST_MACHINE = 21


def lose_site(site: Site, _: str) -> None:
    old = site.lab
    if site.continuous:
        site.wait_for_log()
    for node in (*old.nodes, *old.agents):
        get_container(old, node).kill()
    site.require("down")
    with ThreadPoolExecutor() as pool:
        *nodes, worker = pool.map(
            partial(add_blank_machine, old), range(FIRST_MACHINE, FIRST_MACHINE + len(old.nodes) + 1)
        )
    site.product = replace(site.product, lab=move_lab(old, tuple(nodes), worker))
    data = site.expected.data if site.continuous else site.backups[max(site.backups)].data
    site.expected = replace(site.expected, members=tuple(nodes), new_cluster=True, data=data)
    site.backups, site.wiped = {}, True
    site.product.up()
    moment = ("--at", "latest") if site.continuous else ()
    endpoint = ("--endpoint", site.lab.virtual_ip) if old.virtual_ip else ()
    site.run_operation("restore", "--snapshot", f"{old.name}/latest", *moment, *endpoint, outcome="restored")
    move_volume(site.lab, "\n".join(site.last_result["findings"]), old.nodes[0])
    site.require("thaw", NEW, "--confirm", NEW, outcome="thawed")
    for node in old.agents:
        delete_node(site.lab, node)
    join_worker(site.lab, worker)
    run_pod_on(site.lab, worker, "true")


def move_lab(old: Lab, nodes: tuple[Node, ...], worker: Node) -> Lab:
    """Give the inventory's entry the new name and machines. A lab is named after its folder, so that gets a link."""
    inventory = yaml.safe_load(Path(old.config).read_text())
    entry = inventory["clusters"][NEW] = inventory["clusters"].pop(old.name)
    entry["members"] = [build_member_entry(each) for each in nodes]
    entry["kubernetes"]["api_urls"] = [each.api_url for each in nodes]
    Path(old.config).write_text(yaml.safe_dump(inventory, sort_keys=False))
    kubeconfig = Path(str(old.kubeconfig))
    kubeconfig.write_text(re.sub(r"server: \S+", f"server: {nodes[0].api_url}", kubeconfig.read_text()))
    (old.folder / NEW).symlink_to(".")
    return replace(
        old,
        config=str(old.folder / NEW / "quorate.yaml"),
        nodes=nodes,
        agents=(worker,),
        etcd=replace(old.etcd, endpoints=tuple(each.client_url for each in nodes)),
        virtual_ip=old.virtual_ip and get_virtual_ip(worker, SECOND_HOST),
    )


def move_volume(lab: Lab, findings: str, old_node: Node) -> None:
    """Bring the data back, and type the commands of the result."""
    commands, node = re.search(r"`(kubectl patch pv .*)`", findings), lab.nodes[0]
    if not commands or f"tied to {old_node.name}: {VOLUME}" not in findings:
        raise CommandError(f"the result does not say how to move {VOLUME}: {findings}")
    fill_volume(lab, node)
    line = commands[1].replace("VOLUME", VOLUME).replace("OLD_NODE", old_node.name).replace("NEW_NODE", node.name)
    kubeconfig = () if lab.spec.shape == "k3s" else ("KUBECONFIG=/etc/kubernetes/admin.conf",)
    run_checked(lab, node, "env", *kubeconfig, "sh", "-c", line)
