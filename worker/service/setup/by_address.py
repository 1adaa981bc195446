"""The work of `quorate init URL`: describe a cluster through the API of etcd, without a login to its nodes."""

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from activities.adapters.stores.kinds import create_store
from activities.path_checks import is_regular_file
from quorate.cluster.discovery.addressed_cluster import draft_addressed_inventory
from quorate.cluster.discovery.node_survey import CLIENT_PORT, NOT_ASKED, VisitedNode
from quorate.common.errors import NOTHING_DONE, BadInput
from quorate.etcd.members import EtcdTarget
from quorate.inventory.machines import bracket_ipv6
from worker.runtime.partial_wiring import InitWiring, build_address_discovery
from worker.service.setup.dialog import SetupDialog
from worker.service.setup.discovery import (
    InitOptions,
    InitResult,
    add_local_store,
    build_protection,
    check_new_files,
    create_keys,
    format_content,
    make_inventory_id,
    record_init,
    save_inventory,
)
from worker.service.setup.etcd_user import PASSWORD_VARIABLE
from worker.service.setup.files import write_secret_files
from worker.service.setup.keys import record_signer
from worker.service.setup.options import InitFlags, find_target, settle_options

VARIABLE_BY_OPTION = {"ca": "ETCDCTL_CACERT", "cert": "ETCDCTL_CERT", "key": "ETCDCTL_KEY"}


def read_certificate_files(options: Mapping[str, Path | None], environment: Mapping[str, str]) -> dict[str, str]:
    """Return references by `ca`, `cert` and `key`. Each comes from its option, or else from etcdctl's variable."""
    files = dict[str, str]()
    for option, variable in VARIABLE_BY_OPTION.items():
        if path := options[option] or environment.get(variable):
            if not is_regular_file(Path(path)):
                raise BadInput(
                    f"{path} ({f'--{option}' if options[option] else variable}) is not a file", outcome=NOTHING_DONE
                )
            files[option] = f"file:{Path(path).resolve()}"
    if ("cert" in files) != ("key" in files):
        raise BadInput("--cert and --key belong together, as ETCDCTL_CERT and ETCDCTL_KEY do", outcome=NOTHING_DONE)
    return files


def parse_client_url(text: str) -> str:
    """Return the URL with its port. The error does not quote it, because it may contain a password."""
    try:
        parts = urlsplit(text.strip())
        is_plain = not (parts.path.strip("/") or parts.query or "@" in parts.netloc)
        if parts.scheme in {"http", "https"} and parts.hostname and is_plain:
            return f"{parts.scheme}://{bracket_ipv6(parts.hostname)}:{parts.port or CLIENT_PORT}"
    except ValueError:
        pass
    raise BadInput(
        "expected each URL of etcd as http://HOST:PORT or https://HOST:PORT, without a path. For a login, set "
        f"ETCDCTL_USER and {PASSWORD_VARIABLE}",
        outcome=NOTHING_DONE,
    )


def set_up_by_address(
    flags: InitFlags,
    address: str,
    certificates: Mapping[str, str],
    dialog: SetupDialog,
    *,
    operation: str,
    actor: str,
) -> tuple[InitOptions, InitResult]:
    """Ask etcd before the store and the state directory are touched, so that a wrong address leaves no file."""
    urls = [parse_client_url(each) for each in address.split(",")]
    urls_by_member = {name: parse_client_url(url) for name, url in flags.addresses_by_member.items()}
    check_new_files(None if flags.add else find_target(flags), None)
    if not any(url.startswith("https:") for url in (*urls, *urls_by_member.values())):
        certificates = {}
    ca, cert, key = (certificates.get(each, "") for each in VARIABLE_BY_OPTION)
    target, user = EtcdTarget("", "", ca, cert, key), flags.etcd_user
    discovery = build_address_discovery(user.add_login(target), user.variables)
    found = discovery.find_cluster(urls, urls_by_member)
    options = settle_options(flags, dialog, lambda _options: [])
    options = options if options.plan else add_local_store(options, dialog)
    assert options.plan
    nodes = tuple(VisitedNode("", NOT_ASKED, each.answer, expected=each.name) for each in found.members)
    draft_with = partial(
        draft_addressed_inventory,
        found,
        user.add_login(target, options.pki),
        name=options.cluster.value,
        inventory_id=make_inventory_id(options),
        state_dir=str(options.state_dir),
    )
    protection = build_protection(options.plan, options.pki, nodes)
    content = format_content(draft_with(protection), options)  # what an inventory cannot hold is refused first
    wiring = InitWiring(options.state_dir / "operations", operation, actor)
    with record_init(wiring, options), write_secret_files() as files:
        protection = create_keys(options, protection, content, files)
        draft = draft_with(protection)
        content = format_content(draft, options)
        create_store(options.plan.store.settings)
        copies = user.save_password(options.pki, files)
        wiring.record_action(
            urls[0], ("write", str(options.inventory_path)), partial(save_inventory, options, content, files)
        )
    key_advice = record_signer(options.plan.keys[0], protection.trust[0])
    notes = (*copies, *found.list_notes())
    return options, InitResult(
        content, nodes, (), (), notes, protection, key_advice=key_advice, silences=draft.silences
    )
