"""Ten backups of a large kubeadm cluster under writers, and the restore of one of them from the second store.

Before each backup, the database of every member is taken out of the page cache. A controller that cannot renew its
lease for 10 s exits, and comes back under another identity. So a lease is kept if its holder and its time of
acquisition stay the same. For the restore, the first store is stopped and the cluster loses its quorum.
"""

import time
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from deploy.lab import s3
from deploy.lab.checks import LEASES
from deploy.lab.clients import api_identity
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import digest, wreck
from deploy.lab.quorate_yaml import build_store_entry, format_file_reference
from tests.tools.bench.backup_and_restore import describe_steps, fill_lab
from tests.tools.bench.backup_impact import UNCACHED, finish_timing, prepare_cache, start_daemon
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import run_prober
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.backup_and_restore import Shape

BACKUPS = 10
SECOND = "second"
CONTROLLERS = ("kube-controller-manager", "kube-scheduler")
TAKEOVER_S = 20  # a lease that is no longer renewed has another holder within this time


def measure_kubeadm_backups(say: Say, shape: Shape) -> Iterator[Row]:
    spec = replace(shape.spec, name="bench-kubeadm", control_plane="static-pods")
    with own_lab(spec, say) as (lab, quorate, work), run_second_store(lab, work):
        fill_lab(lab, shape, say)
        before = digest(lab)
        start_daemon(lab, quorate)
        snapshots, timings, holders = [], [], [read_holders(lab)]
        with run_prober(lab, work) as probes:
            first_began = time.time()
            for _ in range(BACKUPS):
                prepare_cache(lab, UNCACHED)
                began = time.time()
                snapshots.append(quorate.read("backup", lab.name)["snapshot"])
                timings.append(finish_timing(lab, probes, began))
                holders.append(read_holders(lab))
                say(f"bench: backup {timings[-1]}")
            api_write_s = max(probes.waits_ms(first_began, time.time(), "api")) / 1000
        time.sleep(TAKEOVER_S)
        lost = len(set().union(*holders, read_holders(lab))) - len(CONTROLLERS)
        yield Row("leases that a controller has lost", 0, "", lost, f"{BACKUPS} backups")
        yield Row("longest write to etcd during them", None, " s", max(each.longest_write_s for each in timings))
        yield Row("longest write through an API server", None, " s", api_write_s)

        s3.stop_store(lab.folder / "s3")
        wreck(lab, "quorum-loss")
        began, snapshot = time.time(), snapshots[BACKUPS // 2]
        result = quorate.read("restore", lab.name, "--snapshot", snapshot, "--store", SECOND, "--confirm", lab.name)
        restored_s = time.time() - began
        say(f"bench: restore {restored_s:.1f} s; {describe_steps(result)}")
        if (after := digest(lab)) != before:
            raise LabError(f"{lab.name} had {before}, and came back with {after}")
        yield Row("restore from the second store, while the first is down", None, " s", restored_s)


@contextmanager
def run_second_store(lab: Lab, work: Path) -> Iterator[None]:
    """Run another S3 server, which gets a copy of each backup."""
    try:
        entry = build_store_entry(lab.spec, s3.start_store(work / SECOND, lab.name))
        entry |= {key: format_file_reference(work / SECOND, key) for key in ("access_key", "secret_key")}
        inventory = yaml.safe_load(Path(lab.config).read_text())
        inventory["stores"][SECOND] = {"s3": entry}
        inventory["clusters"][lab.name]["backup"]["copies"] = [SECOND]
        Path(lab.config).write_text(yaml.safe_dump(inventory, sort_keys=False))
        yield
    finally:
        s3.stop_store(work / SECOND)


def read_holders(lab: Lab) -> set[tuple[str, str, str]]:
    """Read who has the lease of each controller, and since when."""
    api = Caller(lab.api_nodes[0].api_url, api_identity(lab))
    specs = {name: api.call("GET", LEASES + name)["spec"] for name in CONTROLLERS}
    return {(name, spec["holderIdentity"], spec["acquireTime"]) for name, spec in specs.items()}
