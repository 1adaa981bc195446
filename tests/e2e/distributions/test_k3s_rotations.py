"""A backup of real K3s is restored after its token and the key of its Secrets were rotated."""

from deploy.lab.k3s_files import CONFIG, ROOT
from deploy.lab.lab import READY_S, Lab
from deploy.lab.ready import await_ready
from tests.support.e2e.k3s_lab import HEALTHY, K3S_MARKS
from tests.support.e2e.lab_secrets import create_secret, read_secret
from tests.support.e2e.pods import run_on_all_nodes
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until

pytestmark = K3S_MARKS
NEW_TOKEN, TOKEN_FILE = "rotated-throwaway-token", f"{CONFIG}.d/90-token.yaml"
SECRET = "rotation"
KEPT_FILES = f"ls {ROOT}/server/cred/*.before-* 2>/dev/null || true"
FAILING_DROP_IN = "/etc/systemd/system/k3s.service.d/failing.conf"


def rotate_keys(lab: Lab) -> None:
    """Rotate the key of the Secrets on the first server. The others get it at their next start."""
    run_on_node(lab, "k3s secrets-encrypt rotate-keys")
    wait_until(lambda: "reencrypt_finished" in run_on_node(lab, f"cat {ROOT}/server/cred/encryption-state.json"), 120)


def test_another_token_is_refused_and_rotated_keys_go_back(k3s: QuorateCli) -> None:
    lab, name = k3s.lab, k3s.cluster
    old_token = run_on_node(lab, f"sed 's/.*:server://' {ROOT}/server/token")
    create_secret(lab, SECRET, "readable")
    k3s.backup()
    rotate_keys(lab)
    run_on_node(lab, f"k3s token rotate --token {old_token} --new-token {NEW_TOKEN}")
    run_on_all_nodes(lab, "sh", "-c", f"echo 'token: {NEW_TOKEN}' | install -D -m 600 /dev/stdin {TOKEN_FILE}")
    try:
        refused = k3s.run("restore", name, "--confirm", name, *HEALTHY, "--override-gate", "token-differs")
        present = k3s.run("plan", "restore", name, "--from-member", lab.nodes[1].name, *HEALTHY)
    finally:
        run_on_all_nodes(lab, "rm", TOKEN_FILE)
    planned = k3s.run("plan", "restore", name, *HEALTHY)
    result = k3s.restore(*HEALTHY)
    await_ready(lab, READY_S)

    assert refused.returncode == 4
    assert "another token" in " ".join((refused.stdout + refused.stderr).split())
    assert (present.returncode, planned.returncode) == (0, 0), present.stdout + planned.stdout
    assert "cred/encryption-config.json" in planned.stdout
    assert result["outcome"] == "restored"
    assert [read_secret(lab, node, SECRET) for node in lab.nodes] == ["readable"] * len(lab.nodes)
    assert f"encryption-config.json.before-{result['operation']}" in run_on_node(lab, KEPT_FILES)
    recorded = b"".join(path.read_bytes() for path in k3s.state.rglob("*") if path.is_file())
    assert [token for token in (old_token, NEW_TOKEN) if token.encode() in recorded] == []
    listed = k3s.run("tidy", name, "--dry-run", "-o", "json").stdout
    assert f"encryption-config.json.before-{result['operation']}" in listed


def test_rollback_after_the_start_brings_the_rotated_keys_back(k3s: QuorateCli) -> None:
    lab, read_keys = k3s.lab, f"sha256sum {ROOT}/server/cred/encryption-config.json"
    k3s.backup()
    older_keys = run_on_node(lab, read_keys)
    rotate_keys(lab)
    rotated_keys, secret = run_on_node(lab, read_keys), f"{SECRET}-rolled-back"
    create_secret(lab, secret, "readable")
    lay = f"printf '[Service]\\nExecStartPre=/bin/false\\n' | install -D -m 644 /dev/stdin {FAILING_DROP_IN}"
    run_on_node(lab, f"{lay}; systemctl daemon-reload", 2)
    try:
        held = k3s.restore(*HEALTHY, exit_code=10)
    finally:
        run_on_node(lab, f"rm {FAILING_DROP_IN}; systemctl daemon-reload", 2)
    keys_at_hold = run_on_node(lab, read_keys)
    assert k3s.json("rollback", held["operation"], exit_code=9)["outcome"] == "undone"
    await_ready(lab, READY_S)

    assert (keys_at_hold, run_on_node(lab, read_keys)) == (older_keys, rotated_keys)
    assert [read_secret(lab, node, secret) for node in lab.nodes] == ["readable"] * len(lab.nodes)
    assert held["operation"] not in run_on_node(lab, KEPT_FILES)
