"""A node of kubeadm's shape gets a new disk: the last line on the screen leads on until the cluster is whole."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from deploy.lab.lab import Lab, digest, load
from tests.support.e2e.next_commands import follow_next_lines, format_session, list_repeated_commands
from tests.support.e2e.pods import MANIFEST_DIR
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
KUBERNETES = "/etc/kubernetes"
# What no bundle has: keys of authorities, and what the lab itself has laid there to set the node up.
OTHERS = "pki/ca.key pki/etcd/ca.key pki/front-proxy-ca.key kubeadm.yaml .initialised"
FILES = f"cd {KUBERNETES}; find . -type f -exec sha256sum {{}} + | sort -k2"
PODS = "etcd kube-apiserver kube-controller-manager kube-scheduler"


def lose(made: Lab, number: int, *paths: str) -> None:
    """The machine starts again without them."""
    run_on_node(made, "systemctl stop kubelet; crictl ps -q | xargs -r crictl stop --timeout 0 >/dev/null", number)
    run_on_node(made, f"rm -rf {' '.join(paths)}; systemctl start --no-block kubelet", number)


@contextmanager
def set_aside(made: Lab, number: int) -> Iterator[None]:
    """A person brings back what no bundle has."""
    run_on_node(made, f"mkdir /root/others; cd {KUBERNETES}; cp -a --parents {OTHERS} /root/others", number)
    try:
        yield
    finally:
        run_on_node(made, f"cp -a /root/others/. {KUBERNETES}; rm -r /root/others", number)


def runs(made: Lab, number: int) -> list[str]:
    found = run_on_node(made, f"for each in {PODS}; do pidof $each >/dev/null && echo $each; done; true", number)
    return found.split()


def test_next_lines_rebuild_node_with_new_disk(kubeadm: QuorateCli) -> None:
    made = kubeadm.lab
    load(made, 1)
    kubeadm.backup()
    before, files = digest(made), run_on_node(made, FILES, 1)
    with set_aside(made, 1):
        lose(made, 1, KUBERNETES, "/var/lib/etcd")
        trail = follow_next_lines(kubeadm)
    name = made.nodes[1].name
    typed = [each.command.partition(" --confirm")[0] for each in trail]
    assert f"quorate lay {made.name} --node {name}" in typed, format_session(trail)
    assert f"quorate replace-member {made.name} {name}" in typed, format_session(trail)
    assert any("starts nothing" in " ".join(each.said.split()) for each in trail), format_session(trail)
    assert list_repeated_commands(trail) == [], format_session(trail)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert (digest(made), run_on_node(made, FILES, 1), runs(made, 1)) == (before, files, PODS.split())
    assert list_leftovers(kubeadm, made.nodes[1]) == []


def test_rollback_of_lay_removes_files_and_stops_started_pods(kubeadm: QuorateCli) -> None:
    """The API server's own certificate is there and is wrong, so that nothing starts on what is laid beside it."""
    made, wrong = kubeadm.lab, f"{KUBERNETES}/pki/apiserver.crt"
    kubeadm.backup()
    files = run_on_node(made, FILES, 2)
    run_on_node(made, f"cp -a {KUBERNETES} /root/away; rm {MANIFEST_DIR}/kube-*.yaml; echo wrong > {wrong}", 2)
    wait_until(lambda: runs(made, 2) == ["etcd"])
    without = run_on_node(made, FILES, 2)
    try:
        lay = ("lay", made.name, "--node", made.nodes[2].name, "--confirm", made.name)
        held = kubeadm.json(*lay, exit_code=10)
        assert (held["outcome"], wrong in held["error"]["message"]) == ("held", True)
        assert kubeadm.json("rollback", held["operation"], exit_code=9)["outcome"] == "undone"
        assert (run_on_node(made, FILES, 2), runs(made, 2), list_leftovers(kubeadm, made.nodes[2])) == (
            without,
            ["etcd"],
            [],
        )
    finally:
        run_on_node(made, f"cp -a /root/away/. {KUBERNETES}; rm -r /root/away", 2)
    wait_until(lambda: runs(made, 2) == PODS.split())
    assert run_on_node(made, FILES, 2) == files
