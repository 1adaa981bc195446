"""Labs, as a program uses them: bring one up, fill it, look at it, wreck it, take it down."""

import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from ipaddress import IPv4Network
from typing import TYPE_CHECKING

from docker.errors import APIError, DockerException, NotFound

from deploy.lab import addresses, age, engine, image, k3s_files, kubeadm, machine, parts, pod_images, power, s3
from deploy.lab.cache import lock_cache
from deploy.lab.checks import has_ssh_banner
from deploy.lab.digest import Digest, digest
from deploy.lab.disks import find_disk_problem, remove_disks
from deploy.lab.distributions import find_distribution
from deploy.lab.errors import LabError
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.link import find_link_process, require_root, start_link, stop_link
from deploy.lab.load import load, load_records
from deploy.lab.node_access import get_container, node_exec, run_checked
from deploy.lab.node_files import (
    INSTALLERS,
    list_identity_files,
    node_files,
    outside_files,
    sandbox_files,
    sign_shared_pairs,
    spare_files,
)
from deploy.lab.pki import create_authority, signing_pair, write_secret
from deploy.lab.process import poll_until
from deploy.lab.quorate_yaml import quorate_yaml
from deploy.lab.ready import ADMINS, await_ready, find_unready
from deploy.lab.spec import HOME, LABEL, LINKS, Etcd, Lab, LabSpec, Node, check_name, load_lab
from deploy.lab.ssh import SshKey, ssh_key, write_identity, write_known_hosts
from deploy.lab.supervised import STATIC_POD
from deploy.lab.trust import Trust
from deploy.lab.virtual_ip import get_virtual_ip
from deploy.lab.wreck import wreck

if TYPE_CHECKING:
    from collections.abc import Iterable

    from docker import DockerClient
    from docker.models.containers import Container

    from deploy.lab.process import Say

__all__ = [
    "Digest",
    "Lab",
    "LabError",
    "LabSpec",
    "Node",
    "digest",
    "down",
    "list_labs",
    "load",
    "load_lab",
    "load_records",
    "node_exec",
    "up",
    "wreck",
]

READY_S = 300  # on a busy machine kubelets take minutes to report their pods


def ignore_progress(_: str) -> None:
    """Drop a line of progress."""


def up(spec: LabSpec, say: Say = ignore_progress) -> Lab:
    """A healthy lab of this shape; an existing one is not changed."""
    if spec.link:
        require_root()
    with lock_cache(f"lab-{spec.name}"):
        if lab := find_healthy_lab(spec):
            say(f"lab: {spec.name} is up already")
            return add_link(lab)
        if spec.disks and (problem := find_disk_problem(spec.disks, say)):
            raise LabError(problem)
        client = engine.connect_engine(say)
        node_image = make_image_and_programs(spec, client, say)
        began = time.monotonic()
        remove_machines(spec.name, client)
        usual = "" if find_distribution(spec) else " (usually 20 s to 30 s)"
        say(f"lab: starting {spec.name}: {describe_shape(spec)}{usual}")
        lab = assemble_lab(spec, client, node_image)
        say(f"lab: {spec.name} is up after {time.monotonic() - began:.0f} s; config: {lab.config}")
        return add_link(lab)


def add_link(lab: Lab) -> Lab:
    if lab.spec.link and not find_link_process(lab.folder):
        start_link(lab, LINKS[lab.spec.link])
    return lab


def make_image_and_programs(spec: LabSpec, client: DockerClient, say: Say) -> str:
    """Make the node's image beside the programs, then what needs both. Return the name of the image."""
    if distribution := find_distribution(spec):
        parts.make_parts(spec, say)
        return distribution.make_parts(spec, client, say)
    has_pods = spec.control_plane == "static-pods"
    with ThreadPoolExecutor(1) as pool:
        programs = pool.submit(parts.make_parts, spec, say)
        name = image.pod_node_image(client, say) if has_pods else image.node_image(client, say)
        programs.result()
    if has_pods:
        pod_images.make_pod_images(client, name, spec, say)
    elif spec.etcd == "3.4":
        parts.make_debian_etcd(client, name, say)
    return name


def describe_shape(spec: LabSpec) -> str:
    bound = f", data on {spec.data_tmpfs_mib} MiB" if spec.data_tmpfs_mib else ""
    beside = ", a sandbox" if spec.sandbox else ""
    like = "" if spec.shape == "plain" else f" of shape {spec.shape}"
    link = f", link: {spec.link}" if spec.link else ""
    more = bound + beside + link + (f", on disks of {spec.disks}" if spec.disks else "")
    return f"{spec.members} x etcd {spec.etcd}{like}, control plane: {spec.control_plane}{more}"


def find_healthy_lab(spec: LabSpec) -> Lab | None:
    """The lab of that name if everything in it answers; a healthy one of another shape is not thrown away."""
    if not (HOME / spec.name / "lab.json").is_file() or find_unready(lab := load_lab(spec.name)):
        return None
    if lab.spec != spec:
        raise LabError(f"{spec.name} is up as {describe_shape(lab.spec)}: `make lab-down LAB={spec.name}` first")
    return lab


def assemble_lab(spec: LabSpec, client: DockerClient, node_image: str) -> Lab:
    """Write the files, start all machines at once, and wait for them."""
    with lock_cache("subnets"):
        subnet = addresses.choose_subnet(spec.name, addresses.list_used_networks(client))
        machine.create_network(spec, subnet)
    machines = tuple(
        Node(f"{spec.name}-{number}", addresses.get_node_address(subnet, number), f"quorate-{spec.name}-{number}")
        for number in range(1, spec.machines + 1)
    )
    taken = spec.machines - spec.spares
    nodes, beside, spares = machines[: spec.members], machines[spec.members : taken], machines[taken:]
    outside, agents = beside[: spec.outside], beside[spec.outside :][: spec.agents]
    sandbox, trust = beside[-1] if spec.sandbox else None, new_trust(spec, machines)
    lab = replace(write_lab(spec, nodes, outside, trust, sandbox), spares=spares, agents=agents)
    distribution = find_distribution(spec)
    host_keys = [ssh_key() for _ in machines]
    write_known_hosts(spec.folder / "ssh", {node.address: key for node, key in zip(machines, host_keys, strict=True)})
    if spec.disks:
        power.create_node_disks(spec, machines, client, node_image)

    def boot(number: int) -> None:
        node, host_key = machines[number - 1], host_keys[number - 1]
        programs = parts.node_programs(spec)
        if node == sandbox:
            files, programs = sandbox_files(spec, trust, host_key), parts.sandbox_programs(spec)
        elif distribution:
            own = distribution.list_blank_files(spec) if node in spares else distribution.list_files(lab, node, trust)
            files, programs = list_identity_files(spec, trust, host_key) + own, distribution.list_programs(spec)
        elif node in (*spares, *agents):
            files = spare_files(spec, nodes, node, trust, host_key)
        elif node in nodes:
            files = node_files(spec, number, nodes, trust, host_key)
        else:
            files = outside_files(spec, number, nodes, node, trust, host_key)
        machine.build_container(spec, node, node_image, files, programs, power.list_node_mounts(spec, node)).start()

    try:
        with ThreadPoolExecutor() as pool:
            list(pool.map(boot, range(1, len(machines) + 1)))
    except APIError as error:
        raise LabError(f"Docker refused to start a node: {error.explanation or error}") from error
    if distribution:
        distribution.set_up(lab)
    await_ready(lab, READY_S, new=True)
    lab = finish_kubeadm(lab) if spec.control_plane == "static-pods" else lab
    if spec.disks:
        lab = power.move_quorate_to_disk(lab)
        power.sync_disks(lab)
    lab.save()
    return lab


def finish_kubeadm(lab: Lab) -> Lab:
    for node in lab.nodes if lab.spec.disks else ():  # or it would run again after a loss of power
        await_kubeadm(lab, node)
    if lab.spec.shape == "moved":
        leave_old_data(lab)
    if lab.spares or lab.agents:
        allow_joins(lab)
    for node in lab.agents:
        join_worker(lab, node)
    return replace(lab, virtual_ip=get_virtual_ip(lab.nodes[0])) if lab.spec.variant == "virtual-ip" else lab


def add_blank_machine(lab: Lab, number: int) -> Node:
    """Boot one more machine that has only the programs of kubeadm or K3s. It goes when the lab goes."""
    spec, subnet, host_key = lab.spec, IPv4Network((lab.nodes[0].address, 24), strict=False), ssh_key()
    node = Node(f"{spec.name}-{number}", addresses.get_node_address(subnet, number), f"quorate-{spec.name}-{number}")
    with (lab.folder / "ssh/known_hosts").open("a") as known_hosts:
        known_hosts.write(f"{node.address} {host_key.public.decode()}\n")
    trust = replace(new_trust(spec, ()), operator=SshKey(b"", (lab.folder / "ssh/id_ed25519.pub").read_bytes()))
    own, files = find_distribution(spec), list_identity_files(spec, trust, host_key)
    files += own.list_blank_files(spec) if own else kubeadm.blank_files()
    programs = own.list_programs(spec) if own else parts.node_programs(spec)
    machine.build_container(spec, node, get_container(lab, lab.nodes[0]).attrs["Image"], files, programs, {}).start()
    if not poll_until(lambda: has_ssh_banner(node.address), READY_S, 0.5):
        raise LabError(f"{node.name} has not booted after {READY_S} s")
    if not own:
        run_checked(lab, node, "systemctl", "start", "kubeadm.service")  # waits for the images
    return node


def join_worker(lab: Lab, node: Node) -> None:
    """Make a blank machine a worker, as the manual of its installer says."""
    first = lab.nodes[0]
    if lab.spec.shape == "k3s":
        token = run_checked(lab, first, "cat", f"{k3s_files.get_root(lab.spec)}/server/token").strip()
        put_files(lab, node, k3s_files.list_role_files(replace(lab, agents=(node,)), node, token))
        join = f"systemctl enable --now {k3s_files.AGENT_UNIT}"
    else:
        join = run_checked(lab, first, "kubeadm", "token", "create", "--print-join-command").strip().splitlines()[-1]
    run_checked(lab, node, "timeout", str(READY_S), "sh", "-c", join)


def await_kubeadm(lab: Lab, node: Node) -> None:
    wait = f"until [ -e {kubeadm.INITIALISED} ]; do sleep 0.2; done"
    run_checked(lab, node, "timeout", str(READY_S), "sh", "-c", wait)


def allow_joins(lab: Lab) -> None:
    """Leave kubeadm's record as `init` on one node and `join` on the others do, and let tokens work."""
    for node in lab.nodes:
        await_kubeadm(lab, node)
        config = kubeadm.format_init_config(lab.spec, node, lab.nodes, for_joins=True)
        put_files(lab, node, [machine.NodeFile(kubeadm.CONFIG, config.encode(), 0o600)])
    for phase in (("upload-config", "kubeadm"), ("bootstrap-token",)):
        run_checked(lab, lab.nodes[0], "kubeadm", "init", "phase", *phase, "--config", kubeadm.CONFIG)


def put_files(lab: Lab, node: Node, files: Iterable[machine.NodeFile]) -> None:
    """Write files onto a running node."""
    get_container(lab, node).put_archive("/", machine.pack_files(files))


def leave_old_data(lab: Lab) -> None:
    """A restore by hand leaves what was there before where the pod still seems to have its data."""
    for node in lab.nodes:
        run_checked(lab, node, "cp", "-a", f"{kubeadm.MOVED_DATA_DIR}/member", STATIC_POD.data_dir)


def new_trust(spec: LabSpec, machines: tuple[Node, ...]) -> Trust:
    etcd = INSTALLERS[spec.shape].create_authority() if spec.shape in INSTALLERS else create_authority("etcd-ca")
    kubernetes, front_proxy = create_authority("kubernetes-ca"), create_authority("front-proxy-ca")
    return Trust(etcd, kubernetes, front_proxy, signing_pair(), ssh_key(), sign_shared_pairs(spec, etcd, machines))


def write_lab(
    spec: LabSpec, nodes: tuple[Node, ...], outside: tuple[Node, ...], trust: Trust, sandbox: Node | None = None
) -> Lab:
    """Everything in `.lab/<name>`, and the store running."""
    folder, pki = spec.folder, spec.folder / "pki"
    folder.mkdir(parents=True, mode=0o700)
    spec.save()
    trust.etcd.pair.write(pki, "ca")
    trust.etcd.sign("quorate").write(pki, "client")
    write_identity(folder / "ssh", trust.operator)
    store = s3.start_store(folder / "s3", spec.name)
    config = folder / "quorate.yaml"
    config.write_text(quorate_yaml(spec, nodes, store, age.make_recipients(folder), outside, sandbox))
    etcd = Etcd(
        tuple(node.client_url for node in nodes),
        *(str(pki / name) for name in ("ca.crt", "client.crt", "client.key")),
    )
    return Lab(str(config), nodes, etcd, store, write_admin(spec, outside or nodes, trust), outside, sandbox)


def write_admin(spec: LabSpec, api_nodes: tuple[Node, ...], trust: Trust) -> str | None:
    """The administrator's kubeconfig, and the certificate with which the lab itself looks at the API servers.

    As kubeadm writes it, admin.conf has its permissions from a ClusterRoleBinding; super-admin.conf needs none.
    """
    if spec.control_plane == "none":
        return None
    folder, path = spec.folder / "pki" / "kubernetes", spec.folder / "admin.kubeconfig"
    authority, url = trust.kubernetes, api_nodes[0].api_url
    authority.pair.write(folder, "ca")
    admin = authority.sign("quorate-lab-admin", "system:masters").write(folder, "admin")
    whole = format_kubeconfig(url, authority.pair.cert, admin, "quorate-lab-admin")
    if spec.control_plane == "static-pods":
        write_secret(spec.folder / "super-admin.kubeconfig", whole)
        bound = authority.sign("kubernetes-admin", ADMINS)
        whole = format_kubeconfig(url, authority.pair.cert, bound, "kubernetes-admin")
    write_secret(path, whole)
    return str(path)


def down(name: str, say: Say = ignore_progress) -> None:
    """Nothing of it is left: machines, network, store, disks, files."""
    check_name(name)
    with lock_cache(f"lab-{name}"):
        found = engine.is_installed() and remove_machines(name, engine.connect_engine(say))
    say(f"lab: {name} is gone" if found else f"lab: there was no {name}")


def remove_machines(name: str, client: DockerClient) -> bool:
    """Remove by label, so that a half-made lab goes too; true if there was anything."""
    only = {"label": f"{LABEL}={name}"}
    containers, networks = client.containers.list(all=True, filters=only), client.networks.list(filters=only)
    with ThreadPoolExecutor() as pool:
        list(pool.map(remove_container, containers))
    for network in networks:
        network.remove()
    folder = HOME / name
    stop_link(folder)
    s3.stop_store(folder / "s3")
    power.end_quorate(folder)
    remove_disks(folder)
    there = folder.exists()
    shutil.rmtree(folder, ignore_errors=True)
    return bool(containers or networks or there)


def remove_container(container: Container) -> None:
    """With its volumes."""
    try:
        container.remove(force=True, v=True)
    except NotFound:
        return
    except DockerException as error:
        raise LabError(f"Docker cannot remove {container.name}: {error}") from error


def list_labs() -> list[tuple[str, str]]:
    """The labs there are, and the first thing that does not answer in each."""
    found = []
    for folder in sorted(HOME.iterdir()) if HOME.is_dir() else ():
        try:
            lab = load_lab(folder.name)
        except LabError:
            found.append((folder.name, "half-made"))
            continue
        wrong = find_unready(lab)
        found.append(
            (folder.name, f"{describe_shape(lab.spec)}; " + (f"{wrong} does not answer" if wrong else "healthy"))
        )
    return found
