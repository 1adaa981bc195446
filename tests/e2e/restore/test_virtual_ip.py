"""kubeadm behind a virtual IP loses its quorum or its site, and kubeadm itself judges the restored cluster."""

import json
from dataclasses import replace

import pytest

from deploy.lab.node_access import run_checked
from deploy.lab.virtual_ip import HAPROXY_CONFIG
from deploy.lab.wreck import wipe_data
from deploy.lab.write_journal import WriteJournal
from quorate.ports import CRI_SOCKET_ANNOTATION
from tests.support.e2e.labs import run_lab
from tests.tools.soak.outages import KILL_OWNERS
from tests.tools.year.advice import follow_advice
from tests.tools.year.first_member import check_restore_way
from tests.tools.year.run import begin_run
from tests.tools.year.sequence import Step
from tests.tools.year.site_loss import lose_site

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
KUBECTL, SOCKET = ("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf"), "unix:///run/containerd/containerd.sock"


@pytest.fixture
def year(request):
    for lab in run_lab(
        "vip", members=getattr(request, "param", 1), etcd="3.5", control_plane="static-pods", variant="virtual-ip"
    ):
        run = begin_run(lab)
        yield run
        run.site.product.down()


@pytest.mark.parametrize("year", [3], indirect=True)
def test_survivor_serves_the_api_first_and_progress_names_the_node_with_the_virtual_address(year):
    site, lab = year.site, year.site.lab
    assert year.check_quorate(), site.flaws  # its backup stores the restore tool, which some images lack
    holder = next(each for each in lab.nodes if run_checked(lab, each, "ip", "address", "show", "to", lab.virtual_ip))
    survivor = next(each for each in lab.nodes if each != holder)
    lost, journal = [each for each in lab.nodes if each != survivor], WriteJournal(lab)
    journal.write_keys()
    assert journal.take_lost_writes() == []
    for node in lost:
        wipe_data(lab, node)
    site.check_overview(lost=lost)
    assert follow_advice(site, "restore") == ["--from-member", survivor.name]

    with journal.keep_writing():
        ran = site.product.run(
            "restore", site.cluster, "--from-member", survivor.name, "--confirm", site.cluster, "-o", "json"
        )

    assert ran.returncode == 0, ran.stdout + ran.stderr
    site.last_result = result = json.loads(ran.stdout)
    done = [each["id"] for each in result["steps"] if each["state"] == "done"]
    assert done.index("ready") < done.index(f"add:{lost[0].name}")
    assert f"the virtual address {lab.virtual_ip} is on {holder.name}," in ran.stderr
    assert (result["worse"], journal.take_lost_writes()) == ([], [])
    check_restore_way(site, has_quorum=False, is_from_member=True)
    first_backup = site.require("snapshots", "ls", site.cluster)["snapshots"][0]["snapshot"]
    files = site.require("snapshots", "show", first_backup)["bundle"]["files"]
    assert [len(nodes) for path, nodes in files.items() if "/manifests/" in path] == [3] * 6
    assert [path for path in files if "quorate-" in path] == []
    site.expected = replace(site.expected, new_cluster=True)
    year.check_cluster()
    year.check_quorate()
    assert site.flaws == []


def test_new_worker_runs_a_pod_behind_the_new_endpoint(year):
    old = year.site.lab
    run_checked(
        old, old.nodes[0], *KUBECTL, "annotate", "node", old.nodes[0].name, f"{CRI_SOCKET_ANNOTATION}={SOCKET}"
    )
    assert year.check_quorate(), year.site.flaws
    assert year.run_step(Step("lose-site")), year.site.flaws
    year.check_cluster()
    year.check_quorate()
    lab = year.site.lab
    assert year.site.flaws == []
    assert lab.virtual_ip in run_checked(lab, lab.agents[0], "grep", "server:", "/etc/kubernetes/kubelet.conf")
    node = json.loads(run_checked(lab, lab.nodes[0], *KUBECTL, "get", "node", lab.nodes[0].name, "-o", "json"))
    assert node["metadata"]["annotations"][CRI_SOCKET_ANNOTATION] == SOCKET  # kubeadm before 1.34 needs it


@pytest.mark.parametrize("year", [3], indirect=True)
def test_load_balancer_gets_all_new_machines_from_a_backup_with_the_files_of_one(year):
    site = year.site
    assert year.check_quorate(), site.flaws
    for node in site.lab.nodes[:2]:
        run_checked(site.lab, node, "sh", "-c", f"systemctl stop ssh; ss -Hptn 'sport = :22' | {KILL_OWNERS}")
    _, partial = site.ask("backup", site.cluster)
    lose_site(site, "")
    assert (partial["outcome"], site.last_result["snapshot"]) == ("degraded", partial["snapshot"])
    year.check_cluster()
    assert site.flaws == []
    for node in site.lab.nodes:
        config = run_checked(site.lab, node, "sh", "-c", f"pidof keepalived && pidof haproxy && cat {HAPROXY_CONFIG}")
        assert [config.count(f"{each.address}:6443") for each in site.lab.nodes] == [1, 1, 1]
