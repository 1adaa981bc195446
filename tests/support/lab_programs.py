"""Build the programs and images of the usual labs, where they are missing.

A test that needs something else builds it itself.
"""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from deploy.lab.binaries import AGE, ETCD, make_recipe
from deploy.lab.cache import lock_cache
from deploy.lab.chromium import make_chromium
from deploy.lab.engine import connect_engine
from deploy.lab.image import base_image, node_image
from deploy.lab.lab import LabError, LabSpec, make_image_and_programs
from deploy.lab.parts import make_parts
from deploy.lab.prometheus import make_prometheus

KUBERNETES_LABS = (
    LabSpec("kubeadm", control_plane="static-pods"),
    LabSpec("k3s", control_plane="distribution", shape="k3s"),
)
say = partial(print, flush=True)


def make_lab_programs(*, with_kubernetes: bool) -> str:
    """Return why this machine cannot run containers; "" if it can.

    Downloads and images need little of the processors, so they go on while something compiles.
    """
    with ThreadPoolExecutor(3) as pool:
        builds = [pool.submit(make_parts, LabSpec("systemd", control_plane="none"), say)]
        if not (docker_problem := prepare_docker()):
            node_image(connect_engine(say), say)
            make_chromium(say)  # only now, because apt-get does not run twice at once
        if with_kubernetes:
            labs = () if docker_problem else KUBERNETES_LABS
            builds += [pool.submit(make_image_and_programs, spec, connect_engine(say), say) for spec in labs]
            builds += [pool.submit(make_recipe, recipe, say) for recipe in (AGE, ETCD["3.5"])]
        for build in builds:
            build.result()
    if with_kubernetes:
        make_prometheus(say)
    return docker_problem


def prepare_docker() -> str:
    """Get an engine and the base image. Return why that has failed, or ""."""
    try:
        client = connect_engine(say)
        with lock_cache("image"):
            base_image(client, say)
    except LabError as error:
        return str(error)
    return ""
