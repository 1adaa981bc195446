"""`quorate init`: write the inventory of a cluster by reading its nodes, or by asking etcd."""

import os
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated
lazy import asyncio

import typer

from activities.path_checks import is_regular_file
from quorate.common.advice import Advice
from quorate.common.errors import NOTHING_DONE, BadInput, QuorateError
from quorate.etcd.published_release import ReleaseSource
from worker.cli.common.context import CliContext, get_cli_context, is_given
from worker.cli.common.options import ActorOption, EtcdChecksumOption, EtcdReleaseOption, OutputOption
from worker.cli.common.output import OutputForm
from worker.cli.common.questions import TerminalDialog
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, make_operation_id
from worker.service.setup.dialog import REPEAT
lazy from worker.cli.views.init import render_init_result
lazy from worker.inventory_file import Settings
lazy from worker.service.doctor.diagnosis import has_outage
lazy from worker.service.json.setup import build_init_answer
lazy from worker.service.setup.by_address import read_certificate_files, set_up_by_address
lazy from worker.service.setup.cluster_setup import add_outage, diagnose_new_cluster, set_up_cluster
lazy from worker.service.setup.destinations import SshFlags
lazy from worker.service.setup.dialog import SetupDialog
lazy from worker.service.setup.discovery import InitOptions, InitResult
lazy from worker.service.setup.etcd_user import EtcdUser, read_etcd_user
lazy from worker.service.setup.findings import (
    advise_after_init,
    ignore_private_files,
    is_default_inventory,
    list_findings,
)
lazy from worker.service.setup.options import InitFlags
lazy from worker.service.setup.store import StoreFlags
lazy from worker.service.setup.webhook import ask_for_webhook

AGENT_IDENTITY = "agent"
PARAMETER_BY_WORD = {"--cluster": "cluster", "--age-key": "age_key", "--store": "store", "@HOST": "address"}
SSH_PARAMETERS = (
    "identity",
    "certificate",
    "ssh_config",
    "jump",
    "port",
    "fingerprint",
    "known_hosts",
    "allow_sudo_log",
)
NODE_PARAMETERS = (
    "lost_cluster",
    "ca_keys",
    "fetch_etcd",
    "etcd_release",
    "etcd_sha256",
    "kubeconfig",
    "etcd",
    "fetch_pki",
)

MemberAddress = Annotated[
    str,
    typer.Argument(
        metavar="[USER@]HOST|URL",
        help="Name any member of the cluster, as you would type it for ssh. Without SSH, give a client URL of etcd,"
        " or several with commas between them.",
    ),
]
StoreOption = Annotated[
    str,
    typer.Option(
        "--store",
        metavar="ADDRESS",
        help="Store the backups in s3://BUCKET/PREFIX, in azure://ACCOUNT/CONTAINER/PREFIX or in a directory."
        " With --add, you can also name a store of the inventory.",
    ),
]
EndpointOption = Annotated[
    str,
    typer.Option(
        "--s3-endpoint",
        metavar="URL",
        help="Use this S3 server instead of AWS. The default is the value of AWS_ENDPOINT_URL.",
    ),
]
RegionOption = Annotated[
    str,
    typer.Option(
        "--s3-region", metavar="NAME", help="Use the bucket in this region. The default is the value of AWS_REGION."
    ),
]
AzureEndpointOption = Annotated[
    str,
    typer.Option(
        "--azure-endpoint", metavar="URL", help="Use this URL of the storage account, outside Azure's public cloud."
    ),
]
AzureIdentityOption = Annotated[
    str,
    typer.Option(
        "--azure-identity",
        metavar="ID",
        help="Use a managed identity of this machine for the store in Azure: `system`, or its client id.",
    ),
]
AddOption = Annotated[bool, typer.Option("--add", help="Add the cluster to the inventory that exists.")]
LostClusterOption = Annotated[
    str,
    typer.Option(
        "--from",
        metavar="CLUSTER",
        help="Describe blank machines that take the place of this lost cluster. Name a cluster, not a member. The"
        " settings come from its newest backup.",
    ),
]
AgeKeyOption = Annotated[
    list[str] | None,
    typer.Option(
        "--age-key",
        metavar="FILE",
        help="Use your copy of the age key that decrypts earlier backups, or write `new` to make a new key. Repeat"
        " the option for each key.",
    ),
]
TrustOption = Annotated[
    list[str] | None,
    typer.Option(
        "--trust",
        metavar="SHA256:…",
        help="Trust this signer of earlier backups. Give its fingerprint, `unsigned` or `none`. Repeat the "
        "option for each signer.",
    ),
]
CaKeysOption = Annotated[
    bool | None,
    typer.Option(
        "--ca-keys/--no-ca-keys",
        show_default=False,
        help="Put the keys of the certificate authorities into the backups, which a restore onto new machines needs."
        " The default is to ask, or without a terminal to put them in.",
    ),
]
SudoLogOption = Annotated[
    bool,
    typer.Option(
        "--allow-sudo-log", help="Send keys and data through sudo even if it records input and output on the nodes."
    ),
]
FetchEtcdOption = Annotated[
    bool,
    typer.Option(
        "--fetch-etcd", help="If the nodes have no restore tool, download etcd's release without a question."
    ),
]
SshConfigOption = Annotated[
    Path | None, typer.Option("--ssh-config", metavar="FILE", help="Read this file instead of ~/.ssh/config.")
]
PortOption = Annotated[
    int,
    typer.Option(
        "--port",
        show_default=False,
        help="Connect to this SSH port on every node. The default is the port that ssh uses.",
    ),
]
IdentityOption = Annotated[
    str,
    typer.Option(
        "--identity",
        metavar="FILE",
        help="Log in with this SSH key file, or write `agent` to use your SSH agent. The default is the key "
        "that ssh uses. For the key that decrypts backups, use --age-key.",
    ),
]
CertificateOption = Annotated[
    Path | None,
    typer.Option(
        "--certificate",
        metavar="FILE",
        help="Log in with this SSH certificate, which belongs to the SSH key. For etcd, use --cert.",
    ),
]
JumpOption = Annotated[
    str,
    typer.Option(
        "--jump",
        metavar="[USER@]HOST[:PORT]",
        help="Reach the nodes through this jump host. Separate several jump hosts with commas.",
    ),
]
FingerprintsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--fingerprint",
        metavar="SHA256:…",
        help="Accept the host key with this fingerprint without a question. Repeat the option for each node.",
    ),
]
ClusterNameOption = Annotated[
    str, typer.Option("--cluster", metavar="NAME", help="Give the cluster this name in the inventory.")
]
OutOption = Annotated[
    Path,
    typer.Option(
        "--out",
        metavar="FILE",
        show_default=False,
        help="Write the inventory into this file. The default is quorate.yaml.",
    ),
]
StateDirOption = Annotated[
    Path | None,
    typer.Option(
        "--state-dir",
        metavar="DIR",
        help="Keep Quorate's state in this directory. The default is `state` beside the inventory.",
    ),
]
KnownHostsOption = Annotated[
    Path | None,
    typer.Option(
        "--known-hosts",
        metavar="FILE",
        help="Pin the host keys in this file. The default is `known_hosts` beside the inventory.",
    ),
]
HostOption = Annotated[
    list[str] | None,
    typer.Option(
        "--host",
        metavar="MEMBER=ADDRESS",
        help="Reach this member at this SSH address instead of the host of its peer URL. With --from, name each"
        " further machine here. Without MEMBER=, the member gets the host name of the machine. Without SSH,"
        " ADDRESS is the member's client URL.",
    ),
]
FetchPkiOption = Annotated[
    Path | None,
    typer.Option(
        "--fetch-pki",
        metavar="DIR",
        help="Copy a client certificate, its key and a kubeconfig from a node into this directory. With "
        "--store, the default is `pki`.",
    ),
]
CaOption = Annotated[
    Path | None,
    typer.Option(
        "--ca",
        metavar="FILE",
        help="Verify etcd with this CA certificate. Give it if you have a client certificate of your own.",
    ),
]
CertOption = Annotated[
    Path | None,
    typer.Option(
        "--cert",
        metavar="FILE",
        help="Use this TLS client certificate of your own for etcd. For SSH, use --certificate.",
    ),
]
KeyOption = Annotated[
    Path | None,
    typer.Option("--key", metavar="FILE", help="Use this TLS key, which belongs to --cert. For SSH, use --identity."),
]
KubeconfigOption = Annotated[
    Path | None,
    typer.Option("--kubeconfig", metavar="FILE", help="Reach Kubernetes with this kubeconfig of an administrator."),
]
EtcdUnitOption = Annotated[
    str,
    typer.Option(
        "--etcd",
        metavar="UNIT",
        help="If a node runs several etcd processes, choose one by its systemd unit or its manifest. "
        "With `none`, an etcd without either gets an inventory for backups only.",
    ),
]


def init(
    ctx: typer.Context,
    address: MemberAddress,
    *,
    store: StoreOption = "",
    cluster: ClusterNameOption = "",
    add: AddOption = False,
    lost_cluster: LostClusterOption = "",
    s3_endpoint: EndpointOption = "",
    s3_region: RegionOption = "",
    azure_endpoint: AzureEndpointOption = "",
    azure_identity: AzureIdentityOption = "",
    age_key: AgeKeyOption = None,
    trust: TrustOption = None,
    ca_keys: CaKeysOption = None,
    fetch_etcd: FetchEtcdOption = False,
    etcd_release: EtcdReleaseOption = "",
    etcd_sha256: EtcdChecksumOption = None,
    ssh_config: SshConfigOption = None,
    identity: IdentityOption = "",
    certificate: CertificateOption = None,
    jump: JumpOption = "",
    port: PortOption = 22,
    fingerprint: FingerprintsOption = None,
    known_hosts: KnownHostsOption = None,
    allow_sudo_log: SudoLogOption = False,
    host: HostOption = None,
    ca: CaOption = None,
    cert: CertOption = None,
    key: KeyOption = None,
    kubeconfig: KubeconfigOption = None,
    etcd: EtcdUnitOption = "",
    fetch_pki: FetchPkiOption = None,
    out: OutOption = Path("quorate.yaml"),
    state_dir: StateDirOption = None,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Read a cluster's nodes and write its inventory.

    With --store, backups are scheduled, encrypted, signed and pruned as soon as the daemon runs. A broken cluster
    needs no store, and the command ends with the ways to recover it. Nothing is changed on the nodes. The exit code
    is 0, or 3 with findings.

    If etcd asks for a password, set ETCDCTL_USER and ETCDCTL_PASSWORD. With a URL, Quorate uses only the API of etcd,
    and you restore by hand. It then takes the certificates from the options or from the variables of etcdctl.
    """
    cli, by_url = get_cli_context(ctx, output), is_client_url(address)
    release = ReleaseSource(etcd_release, tuple(etcd_sha256 or ()))
    flags = InitFlags(
        store=StoreFlags(store, s3_endpoint, s3_region, azure_endpoint, azure_identity),
        cluster=cluster,
        add=add,
        age_keys=tuple(age_key or ()),
        trust=tuple(trust or ()),
        config=cli.config,
        out=out if is_given(ctx, "out") else None,
        state_dir=state_dir,
        known_hosts=known_hosts,
        fetch_pki=fetch_pki,
        fingerprints=frozenset(fingerprint or ()),
        addresses_by_member=dict(parse_host_option(each) for each in host or () if "=" in each),
        unnamed_addresses=tuple(each for each in host or () if "=" not in each),
        own_tls=None if by_url else check_own_tls(ca, cert, key),
        own_kubeconfig=build_file_reference(kubeconfig) if kubeconfig else "",
        etcd=etcd,
        ca_keys=ca_keys,
        lost_cluster=lost_cluster,
        release=release if fetch_etcd or release != ReleaseSource() else None,
        etcd_user=EtcdUser() if lost_cluster else read_etcd_user(os.environ),
    )
    actor = get_actor(actor_option)
    if by_url:
        refuse_node_options(ctx)
        certificates = read_certificate_files({"ca": ca, "cert": cert, "key": key}, os.environ)
        return run_setup(
            cli,
            lambda dialog, operation: set_up_by_address(
                flags, address, certificates, dialog, operation=operation, actor=actor
            ),
        )

    ssh = build_ssh_flags(ctx, address, port, ssh_config, jump=jump, identity=identity, certificate=certificate)
    ssh = replace(ssh, allows_sudo_log=allow_sudo_log)
    return run_setup(cli, partial(set_up_cluster, flags, ssh, actor=actor))


def is_client_url(address: str) -> bool:
    return address.lower().startswith(("http://", "https://"))


def refuse_node_options(ctx: typer.Context) -> None:
    for each in ctx.command.params:
        if each.name in {*SSH_PARAMETERS, *NODE_PARAMETERS} and is_given(ctx, each.name or ""):
            raise BadInput(
                f"{each.opts[0]} is for a cluster with SSH, so leave it out with a URL", outcome=NOTHING_DONE
            )


def run_setup(cli: CliContext, set_up: Callable[[SetupDialog, str], tuple[InitOptions, InitResult]]) -> int:
    """Write the inventory, print the result, and return the exit code."""
    operation = make_operation_id("init")
    # The questions go to stderr. If that is a file, nobody sees them.
    dialog = TerminalDialog(may_ask=sys.stdin.isatty() and sys.stderr.isatty() and not cli.is_json)
    try:
        options, result = set_up(dialog, operation)
    except QuorateError as error:
        error.advice = complete_repeat(error.advice, cli)
        raise
    ignore_private_files(options)
    overview = asyncio.run(diagnose_new_cluster(options, result, cli.timeout_s))
    result = add_outage(options, result, overview)
    if overview and not has_outage(overview):
        result = ask_for_webhook(options, result, dialog)
    cli.config = None if is_default_inventory(options.inventory_path) else options.inventory_path
    cli.settings = Settings(options.inventory_path, result.content.inventory)
    cli.print_answer(
        lambda: build_init_answer(options, result, advise_after_init(options, result, overview)),
        lambda: render_init_result(options, result, overview, operation, cli.style),
    )
    return FINDINGS if any(list_findings(options, result)) else 0


def build_ssh_flags(
    ctx: typer.Context,
    address: str,
    port: int,
    config_file: Path | None,
    *,
    jump: str,
    identity: str,
    certificate: Path | None,
) -> SshFlags:
    if not 0 < port < 65536:
        raise BadInput(f"--port {port} is not a port: expected 1 to 65535")
    return SshFlags(
        destination=address,
        port=port if is_given(ctx, "port") else 0,
        jump=jump,
        identity=build_identity_reference(identity),
        certificate=build_file_reference(certificate) if certificate else "",
        config_file=Path(build_file_reference(config_file).removeprefix("file:")) if config_file else None,
    )


def complete_repeat(advice: Advice, cli: CliContext) -> Advice:
    """Put the typed command into advice to repeat it, without the values that the advice replaces."""
    if advice.command != REPEAT.command:
        return advice
    replaced = [name for end, name in PARAMETER_BY_WORD.items() if any(w.endswith(end) for w in advice.arguments)]
    if any(map(is_client_url, advice.arguments)):
        replaced += ("address", "host", *SSH_PARAMETERS, *NODE_PARAMETERS)
    return cli.rebuild_command(*advice.arguments, without=replaced).with_comment(advice.comment)


def build_identity_reference(identity: str) -> str:
    if identity.partition(":")[0] in {"", AGENT_IDENTITY}:
        return identity
    return build_file_reference(Path(identity))


def build_file_reference(path: Path) -> str:
    if not is_regular_file(path):
        raise BadInput(f"{path} is not a file", outcome=NOTHING_DONE)
    return f"file:{path.resolve()}"


def check_own_tls(ca: Path | None, cert: Path | None, key: Path | None) -> tuple[str, str, str] | None:
    if ca and cert and key:
        return build_file_reference(ca), build_file_reference(cert), build_file_reference(key)
    if ca or cert or key:
        raise BadInput("--ca, --cert and --key belong together: use all of them or none")
    return None


def parse_host_option(text: str) -> tuple[str, str]:
    member, equals, address = text.partition("=")
    if not (member and equals and address):
        raise BadInput(f"--host {text!r} is not MEMBER=ADDRESS")
    return member, address
