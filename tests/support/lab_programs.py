"""Build the programs and images of the usual labs, where they are missing: `python -m tests.support.lab_programs`.

A test that needs something else builds it itself.
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from deploy.lab.binaries import AGE, ETCD, make_recipe
from deploy.lab.chromium import make_chromium
from deploy.lab.engine import connect_engine
from deploy.lab.lab import LabError, LabSpec, make_image_and_programs
from deploy.lab.prometheus import make_prometheus

SPECS = (
    LabSpec("kubeadm", control_plane="static-pods"),
    LabSpec("k3s", control_plane="distribution", shape="k3s"),
)
say = partial(print, flush=True)


def make_lab_programs() -> None:
    """Downloads and images need little of the processors, so they go on while something compiles."""
    client = connect_engine(say)
    builds = (
        *(partial(make_image_and_programs, spec, client) for spec in SPECS),
        *(partial(make_recipe, recipe) for recipe in (AGE, ETCD["3.5"])),
    )
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda build: build(say), builds))
    for unpack in (make_chromium, make_prometheus):  # apt-get does not run twice at once, and an image may need it
        unpack(say)


if __name__ == "__main__":
    try:
        make_lab_programs()
    except LabError as error:
        sys.exit(f"lab: {error}")
