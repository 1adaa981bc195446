"""Nodes whose shell or sudo prints lines of its own around every answer."""

from collections.abc import Iterator

import pytest

from deploy.lab.lab import load, node_exec
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node

pytestmark = pytest.mark.lab
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
GREETING = """
cp /home/quorate/.bashrc /home/quorate/.bashrc.quiet 2>/dev/null || touch /home/quorate/.bashrc.quiet
{ echo "trap 'echo Goodbye' EXIT"; echo 'echo "Welcome to $(hostname)"; printf "no line feed: " >&2'; } \
  | cat - /home/quorate/.bashrc.quiet >/home/quorate/.bashrc
"""
QUIET = "mv /home/quorate/.bashrc.quiet /home/quorate/.bashrc"
UNRESOLVED = """
cp /etc/hosts /root/hosts; cp /etc/sudoers.d/quorate /root/sudoers
grep -v "$(hostname)" /root/hosts >/etc/hosts
sed 's/!fqdn/fqdn/' /root/sudoers >/etc/sudoers.d/quorate
cp /etc/resolv.conf /root/resolv.conf; echo 'options timeout:1 attempts:1' >/etc/resolv.conf
"""
RESOLVED = (
    "cat /root/hosts >/etc/hosts; cat /root/sudoers >/etc/sudoers.d/quorate; cat /root/resolv.conf >/etc/resolv.conf"
)


@pytest.fixture(params=["login shell", "sudo"])
def noisy(request: pytest.FixtureRequest, bare: QuorateCli) -> Iterator[QuorateCli]:
    begin, end, sign = {
        "login shell": (GREETING, QUIET, "Welcome to"),
        "sudo": (UNRESOLVED, RESOLVED, "unable to resolve host"),
    }[request.param]
    numbers = range(len(bare.lab.machines))
    try:
        for number in numbers:
            run_on_node(bare.lab, begin, number)
            output = node_exec(
                bare.lab, bare.lab.machines[number].name, ["su", "quorate", "-c", "bash -ic 'sudo -n true'"]
            )
            assert sign in output[1]
        yield bare
    finally:
        for number in numbers:
            run_on_node(bare.lab, end, number)


@pytest.mark.long
def test_cluster_with_noisy_login_shells_is_restored(noisy: QuorateCli) -> None:
    load(noisy.lab, 4)
    revision = noisy.backup()["revision"]
    result = noisy.restore(*OVERRIDE)
    assert (result["outcome"], result["revision"]) == ("restored", revision)
    assert not [path for node in noisy.lab.nodes for path in list_leftovers(noisy, node)]
    assert noisy.json("inspect", noisy.cluster)
