"""`doctor` passes exactly if a restore succeeds, and speaks for the daemon."""

import json

import pytest

from deploy.lab.etcd_release import OF_KUBEADM
from tests.support.e2e.journey import begin_journey, move_console
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.etcd.etcd_mirror import serve_etcd_release
from worker.runtime.temporal_server import find_free_port

pytestmark = pytest.mark.lab
RESTORE = "quorate restore prod --snapshot latest --override-gate quorum-healthy --reason test --confirm prod"
NODE_FILES = "find /var/lib /tmp -maxdepth 1 | sort; find /var /srv -name '*quorate-try*'; pidof etcd"
# Runs etcd in a scope, which is no service, with the command line and the account of its unit.
LEAVE_UNIT = """cp /proc/$(pidof etcd)/cmdline /run/argv; systemctl disable --now etcd
rm $(systemctl show -p FragmentPath --value etcd); systemctl daemon-reload
setsid systemd-run --scope --uid etcd xargs -0 -a /run/argv env >/dev/null 2>&1 &
until ss -ltn | grep -q 2379; do sleep 0.1; done"""


@pytest.fixture
def user(request, tmp_path):
    for lab in run_lab("dr", **{"members": 1, "control_plane": "none", **getattr(request, "param", {})}):
        with begin_journey(lab, tmp_path, ca_keys=False) as journey:
            journey.init_options = "--etcd etcd.service" * (lab.spec.shape == "kubespray")  # it has two
            yield journey


def list_failures(user):
    checks = json.loads(user.machine.cli.run("doctor", "prod", "-o", "json").stdout)["checks"]
    return {each["id"]: each["said"] for each in checks if not each["ok"]}


@pytest.mark.long
@pytest.mark.parametrize(
    "user",
    [
        *({"shape": each} for each in ("hardened", "debian", "centos", "kubespray", "cfssl")),
        pytest.param({"shape": "moved", "control_plane": "static-pods"}, marks=pytest.mark.kubeadm),
        *({"etcd": each} for each in ("3.4", "3.5")),
    ],
    indirect=True,
    ids=lambda each: each.get("shape") or each["etcd"],
)
def test_doctor_passes_and_leaves_nothing_on_a_shape_that_can_be_restored(user):
    user.protect()
    before = run_on_node(user.lab, NODE_FILES)
    assert (list_failures(user), run_on_node(user.lab, NODE_FILES)) == ({}, before)
    user.type(RESTORE)


@pytest.mark.long
@pytest.mark.kubeadm
@pytest.mark.parametrize("user", [{"shape": "kubeadm", "control_plane": "static-pods"}], indirect=True)
def test_published_image_fails_doctor_and_the_restore_until_the_tool_is_fetched(user, tmp_path):
    user.protect()
    assert set(list_failures(user)) == {"restore-tool"}
    user.type(RESTORE, exit_code=4)
    with serve_etcd_release(tmp_path, OF_KUBEADM["3.6"].version) as mirror:
        user.type(f"quorate fetch-etcd prod {mirror.options}")
    assert list_failures(user) == {}
    user.type(RESTORE)


@pytest.mark.long
def test_tool_that_only_prints_its_version_fails_doctor_and_the_restore(user):
    user.protect()
    script = '#!/bin/sh\n[ $1 = version ] && echo "etcdutl version: 3.6.14" && exit; echo no locks >&2; exit 1'
    run_on_node(user.lab, f"echo '{script}' | install /dev/stdin /usr/local/bin/etcdutl")
    assert {id_: "no locks" in said for id_, said in list_failures(user).items()} == {"restore-tool": True}
    user.type(RESTORE, exit_code=9)


@pytest.mark.long
def test_etcd_without_a_unit_gets_backups_and_every_command_says_that_it_cannot_be_restored(user):
    run_on_node(user.lab, LEAVE_UNIT)
    init = f"quorate init {user.machine.node} --cluster prod --store {user.store}"
    refused = user.type(init, exit_code=4)
    assert "--ca, --cert and --key" in refused.next
    assert "With `--etcd none`" in refused.said
    assert "config-differs" in user.type(f"{init} --etcd none", exit_code=3).said
    move_console(user.machine)
    assert "config-differs" in user.type("quorate up --detach").said
    assert user.machine.wait_for_backup("prod")["outcome"] == "verified"
    assert "config-differs" in list_failures(user)["restorable"]
    assert "config-differs" in user.type(RESTORE, exit_code=4).said


@pytest.mark.long
def test_environment_of_the_daemon_counts_and_is_named(user):
    user.protect()
    proxy = f"no_proxy= NO_PROXY= http_proxy=http://127.0.0.1:{find_free_port()}"
    user.type(f"{proxy} quorate doctor")
    user.type(f"quorate down && {proxy} quorate up --detach", exit_code=3)  # it cannot read the store
    assert "http_proxy" in list_failures(user)["store"]


@pytest.mark.long
def test_answer_that_cannot_be_parsed_is_a_finding_about_its_node(user):
    user.protect()
    name = user.lab.nodes[0].name
    run_on_node(user.lab, "echo 'echo 1798000000.%N' | install /dev/stdin /usr/local/bin/date")
    assert f"{name}: the answer of the node cannot be parsed" in list_failures(user)["shell"]
    assert "cannot be parsed" in user.type("quorate inspect prod", exit_code=3).said
    assert user.machine.cli.json("backup", "prod", exit_code=3)["outcome"] == "degraded"  # it has no bundle


@pytest.mark.long
def test_node_on_which_a_restore_cannot_write_or_look_fails_doctor(user):
    user.protect()
    for directory in ("/var/lib/etcd", "/var/lib/quorate"):
        run_on_node(user.lab, f"mkdir -p {directory}; mount --bind -o ro {directory} {directory}")
        assert "read-only" in list_failures(user)["restorable"].lower()
        run_on_node(user.lab, f"umount -l {directory}")
    for program, check in (("dd", "restorable"), ("stat", "shell")):
        run_on_node(user.lab, f"ln -s /bin/false /usr/local/bin/{program}")
        assert check in list_failures(user)
        assert user.try_command(*RESTORE.split()[1:]) == {"dd": 9, "stat": 4}[program]
        run_on_node(user.lab, f"rm /usr/local/bin/{program}")
    assert list_failures(user) == {}
    user.type(RESTORE)
