"""A seed draws mistakes. A developer runs the commands that `quorate changes` prints, and the checker judges."""

import json
import os
import random
import re
import subprocess
from contextlib import suppress
from datetime import UTC, datetime

from tests.support.e2e.quorate_cli import run_on_node
from tests.support.mistakes.application import run_shop
from tests.support.waiting import wait_until

OWNED = ("secret/orders", "persistentvolumeclaim/orders")
FROM_GIT = """
{apiVersion: v1, kind: Secret, metadata: {name: web, labels: {tier: web}}, stringData: {token: outdated-token}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web, labels: {tier: web}}, data: {colour: grey, wrong: "yes"}}
""".replace("\n{", "\n# from git\n{")


def delete_namespace(shop):
    shop.kubectl(f"delete namespace {shop.namespace}")


def delete_definition(shop):
    shop.kubectl(f"delete crd {shop.definition}")


def delete_by_label(shop):
    shop.kubectl("delete deployments,services,configmaps,secrets -l tier=web")


def uninstall_release(shop):
    shop.helm("uninstall", "shop")


def delete_owner(shop):
    shop.kubectl(f"delete {shop.definition}/orders statefulset/cache")


def recreate_in_part(shop):
    delete_namespace(shop)
    shop.kubectl(f"create namespace {shop.namespace}")
    shop.kubectl("create -f -", text=FROM_GIT)


def apply_wrong_values(shop):
    shop.kubectl("apply -f -", text=FROM_GIT)
    shop.kubectl("set env deployment/web MODE=bad")


MISTAKES = (
    delete_namespace,
    delete_definition,
    delete_by_label,
    uninstall_release,
    delete_owner,
    recreate_in_part,
    apply_wrong_values,
)


def draw_mistakes(seed):
    """Any ten seeds in a row have each mistake alone, and three pairs."""
    if seed % 10 < len(MISTAKES):
        return [MISTAKES[seed % 10]]
    generator = random.Random(seed)
    first = generator.choice((apply_wrong_values, delete_by_label, delete_owner))
    return [first, generator.choice([each for each in MISTAKES[:5] if each is not first])]


def run_command(journey, command):
    """Run a command as it was printed, and return its exit code and its JSON."""
    line = f"{command.partition('  #')[0]} --confirm prod -o json"
    done = journey.machine.run_command(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    print(f"$ {line}\n{done.stdout}{done.stderr}[exit {done.returncode}]")  # noqa: T201
    return done.returncode, json.loads(done.stdout)


def list_advised_commands(journey, shop, make_mistakes):
    """Make the mistakes, and return the commands of `changes` for them, the newest first."""
    since, revision = datetime.now(UTC).isoformat(timespec="seconds"), journey.journal.write_keys().revision
    for make_mistake in make_mistakes:
        make_mistake(shop)
    journey.wait_for_change_log(journey.journal.write_keys())
    bursts = journey.machine.cli.json("changes", "prod", "--namespace", shop.namespace, "--since", since)["bursts"]
    print(*bursts, sep="\n")  # noqa: T201
    return [
        each["next"]
        for each in reversed(bursts)
        if each["next"] and each["last_revision"] > revision and reaches_after(each, revision)
    ]


def reaches_after(burst, revision):
    """A burst of writes may have begun with the installation."""
    return burst["first_revision"] > revision or "configmaps/web" in burst["next"]


def check_seed(journey, seed):
    mistakes = draw_mistakes(seed)
    with run_shop(journey.lab, f"shop-{seed}", deletes_orphans=True) as shop:
        commands = list_advised_commands(journey, shop, mistakes)
        assert 1 <= len(commands) <= len(mistakes)
        results = [run_command(journey, each) for each in commands]
        assert [code for code, _ in results] == [3 if recreate_in_part in mistakes else 0] * len(commands)
        new_uids = set()
        if recreate_in_part in mistakes:
            ((_, result),) = results
            replaced = (f"namespace/{shop.namespace}", "serviceaccount/default", "secret/web", "configmap/web")
            new_uids = {(name, "metadata.uid") for name in replaced}
            told = {
                (re.sub(r"\..*/", "/", each["subject"]), path) for each in result["lost"] for path in each["fields"]
            }
            assert shop.list_differences() - new_uids == told
            assert run_command(journey, result["next"])[0] == 0
        if apply_wrong_values in mistakes:  # a revert does not wait for the rollout
            with suppress(AssertionError):
                wait_until(lambda: not shop.list_differences(), deadline_s=120, poll_s=0.5)
        assert shop.list_differences() == new_uids

        restart_api_server(journey.lab, node := len(journey.lab.nodes) // 2)
        assert shop.list_differences(node) == new_uids
        shop.deploy("blue")
        upgraded = {each for each in shop.list_differences() if not each[0].startswith("secret/sh.helm.")}
        assert upgraded == new_uids | {("configmap/web", "data.colour")}
        assert shop.restores == []


def restart_api_server(lab, node):
    """Removing the container spares the kubelet's growing wait after a crash."""
    scripts = {
        "static-pods": "crictl ps -aq --name kube-apiserver | xargs crictl rm -f || true",
        "distribution": "systemctl restart k3s",
        "systemd": "systemctl kill -s KILL kube-apiserver; systemctl restart kube-apiserver",
    }
    run_on_node(lab, scripts[lab.spec.control_plane], node)


def list_seeds(*usual):
    """`SEEDS=1-50` in the environment chooses other seeds than the usual ones."""
    first, _, last = os.environ.get("SEEDS", "").partition("-")
    return range(int(first), int(last or first) + 1) if first else usual
