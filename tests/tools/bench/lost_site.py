"""A kubeadm cluster that is lost with Quorate's machine: from `quorate restore` to a served API on new machines.

All three machines are stopped, and the cluster is restored onto three blank ones. The time ends when every new API
server has answered.
"""

import os
import statistics
import subprocess
import time
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.age import OURS
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import LabSpec, wreck
from deploy.lab.lost_site import NEW, build_init_arguments
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.ready import api_identity
from tests.tools.bench.backup_and_restore import Shape, describe_steps, fill_lab, require_all_keys
from tests.tools.bench.command import PROGRAM, Quorate
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.sizes import Sizes

SERVED_S = 300.0
MEMBERS = 3


def measure_lost_site(say: Say, sizes: Sizes) -> Iterator[Row]:
    """Each round has a lab of its own, because a restore uses up the blank machines."""
    rounds = [time_site_restore(Shape(sizes.records, "static-pods"), say) for _round in range(sizes.times)]
    what = "kubeadm, all machines lost: from the command to a served API on new ones"
    yield Row(what, SERVED_S, " s", statistics.median(rounds), f"{sizes.records:,} records, {MEMBERS} machines")


def time_site_restore(shape: Shape, say: Say) -> float:
    spec = LabSpec("bench-site", members=MEMBERS, spares=MEMBERS, control_plane=shape.control_plane)
    with own_lab(spec, say) as (lab, old_quorate, work):
        fill_lab(lab, shape, say)
        with edit_cluster(lab) as cluster:
            cluster["backup"]["bundle"] = {"ca_keys": True}
        old_quorate.read("up", "--detach")
        old_quorate.read("backup", lab.name)
        old_quorate.down()
        for node in lab.nodes:
            wreck(lab, "stop-node", node.name)
        quorate = set_up_new_machine(lab, work, say)
        try:
            quorate.read("up", "--detach")
            began = time.monotonic()
            result = quorate.read("restore", NEW, "--snapshot", f"{lab.name}/latest", "--confirm", NEW)
            for node in lab.spares:
                Caller(node.api_url, api_identity(lab)).call("GET", "/api/v1/namespaces/default")
            served_s = time.monotonic() - began
        finally:
            quorate.down()
        require_all_keys(replace(lab, etcd=replace(lab.etcd, endpoints=(lab.spares[0].client_url,))), shape)
    say(f"bench: quorate: {served_s:.1f} s; {describe_steps(result)}")
    return served_s


def set_up_new_machine(lab: Lab, work: Path, say: Say) -> Quorate:
    """Write an inventory from the store and the age key, as somebody does who has lost the old one."""
    config = work / "quorate.yaml"
    environment = {
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_ACCESS_KEY_ID": Path(lab.folder, "s3/access_key").read_text().strip(),
        "AWS_SECRET_ACCESS_KEY": Path(lab.folder, "s3/secret_key").read_text().strip(),
    }
    argv = [str(PROGRAM), *build_init_arguments(lab, age_key=lab.folder / OURS, config=config)]
    ran = subprocess.run(argv, env={**os.environ, **environment}, check=False, capture_output=True, text=True)
    if ran.returncode:
        raise LabError(f"`quorate init` ended with {ran.returncode}: {ran.stdout}{ran.stderr}")
    say(ran.stdout)
    return Quorate(replace(lab, config=str(config)))
