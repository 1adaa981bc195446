"""Log in to a machine with the first key that it accepts (paramiko)."""

from threading import Event
from typing import Any

import paramiko
from paramiko.auth_handler import AuthHandler
from paramiko.common import cMSG_USERAUTH_REQUEST
from paramiko.message import Message

from activities.adapters.ssh.identity import AGENT_S, fingerprint_key
from quorate.errors import Denied, Unreachable
from quorate.remote.command import Node

LOGIN_TIMEOUT_ERROR = "Authentication timeout"  # paramiko raises it as a refusal


class KeyQueryHandler(AuthHandler):
    """Asks whether a key is accepted before it signs, because a key on a FIDO device waits for a touch to sign."""

    def _parse_service_accept(self, m: Message) -> None:
        if m.get_text() == "ssh-userauth":
            send_key_request(self, signed=False)

    def _parse_userauth_info_request(self, _: Message) -> None:
        """Sign after PK_OK, which has the number of INFO_REQUEST (RFC 4252, 7; RFC 4256, 3.2)."""
        send_key_request(self, signed=True)


def send_key_request(handler: Any, *, signed: bool) -> None:
    """Offer the key. The library can build such a request, but always signs it."""
    key = handler.private_key
    kind, bits = handler._get_key_type_and_bits(key)  # noqa: SLF001
    algorithm = handler._finalize_pubkey_algorithm(kind)  # noqa: SLF001
    request = Message()
    request.add_byte(cMSG_USERAUTH_REQUEST)
    for each in (handler.username, "ssh-connection", "publickey"):
        request.add_string(each)
    request.add_boolean(signed)
    request.add_string(algorithm)
    request.add_string(bits)
    if signed:
        blob = handler._get_session_blob(key, "ssh-connection", handler.username, algorithm)  # noqa: SLF001
        request.add_string(key.sign_ssh_data(blob, algorithm))
    handler.transport._send_message(request)  # noqa: SLF001


def query_key(transport: paramiko.Transport, user: str, key: paramiko.PKey) -> list[str]:
    """Query a key. `auth_publickey` of the transport would sign at once."""
    answered = Event()
    transport.auth_timeout = max(transport.auth_timeout, AGENT_S)  # a person may have to touch the device
    transport.auth_handler = handler = KeyQueryHandler(transport)
    handler.auth_publickey(user, key, answered)
    wanted: list[str] = handler.wait_for_response(answered)
    return wanted


def log_in(transport: paramiko.Transport, node: Node, keys: tuple[paramiko.PKey, ...]) -> None:
    """Log in with the first accepted key; sshd disconnects after a few refused ones."""
    said: Exception | None = None
    for key in keys:
        try:
            if isinstance(key, paramiko.AgentKey):
                wanted = query_key(transport, node.ssh.user, key)
            else:
                wanted = transport.auth_publickey(node.ssh.user, key)
        except paramiko.BadAuthenticationType:
            raise
        except paramiko.AuthenticationException as error:
            if str(error).startswith(LOGIN_TIMEOUT_ERROR):
                raise Unreachable(f"{node.name} answers, but the login did not end in time", late=True) from error
            said = error
            if transport.is_active():
                continue
            break
        if wanted:
            raise Denied(f"{node.name} requires more than the key of {node.ssh.user}: {', '.join(wanted)}")
        return
    offered = ", ".join(map(fingerprint_key, keys))
    many = "; select one with `identity: agent:SHA256:…`" if len(keys) > 1 else ""
    raise Denied(f"{node.name} refuses {node.ssh.user} with {node.ssh.identity} ({offered}): {said}{many}")
