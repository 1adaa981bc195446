"""Give the sandbox's API server the key of the Secrets that K3s and RKE2 keep in etcd, encrypted with their token.

The key comes from the restored data itself. So it also fits a backup from before a rotation of the keys.
"""

from collections.abc import Iterator
from contextlib import suppress

from activities.cluster.start_survey import decrypt_bootstrap
from activities.engine.services import Services
from quorate.distributions.bootstrap_data import parse_bootstrap_files
from quorate.distributions.server_token import BOOTSTRAP_PREFIX, parse_token_password
from quorate.errors import CommandFailed
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.node.tar_archive import PackedFile
from quorate.remote.command import Ticket
from quorate.runbooks.prove import ProveRequest
from quorate.sandbox.api_server import ENCRYPTION_FLAG, ApiServerKeys
from quorate.sandbox.etcd_server import parse_range_answer

BOOTSTRAP_KEYS = "the bootstrap data"
NO_TOKEN_NOTE = (
    "no token opens the keys in the backup, neither one in its bundle nor that of a member's node: encrypted "  # noqa: S105
    "Secrets cannot be read"
)


def read_bootstrap_keys(
    services: Services, request: ProveRequest, bundle: tuple[PackedFile, ...], ticket: Ticket
) -> ApiServerKeys:
    """Read the encrypted keys from the sandbox's etcd, and decrypt them. A note says if no token opens them."""
    answer = services.hosts.read_output(request.node, request.trial.build_range_query(BOOTSTRAP_PREFIX), ticket)
    values = parse_range_answer(answer)
    for token in read_tokens(services, request, bundle, ticket):
        decrypted = decrypt_bootstrap(values, parse_token_password(token.decode(errors="replace").strip()))
        if decrypted and (files := parse_bootstrap_files(decrypted)) is not None:
            config = files.get(BOOTSTRAP_FILES["EncryptionConfig"])
            return ApiServerKeys(BOOTSTRAP_KEYS, {ENCRYPTION_FLAG: config} if config else {})
    return ApiServerKeys(note=NO_TOKEN_NOTE)


def read_tokens(
    services: Services, request: ProveRequest, bundle: tuple[PackedFile, ...], ticket: Ticket
) -> Iterator[bytes]:
    """Yield the tokens in the bundle, then that of the member whose node is the sandbox."""
    yield from (each.data for each in bundle if each.data and each.path.endswith(f"/rootfs{request.token_file}"))
    if request.placement:
        with suppress(CommandFailed):
            yield services.hosts.read_file(request.node, request.token_file, ticket)
