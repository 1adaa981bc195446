"""Sign an approval with `ssh-keygen`, using a key in a file or in an SSH agent."""

import subprocess
import sys
import tempfile
from pathlib import Path

from activities.user_files import read_open_file, read_user_file
from quorate.common.errors import BadInput
from quorate.common.ssh_signatures import parse_public_key
from quorate.engine.approval import APPROVAL_NAMESPACE, format_signers
from worker.service.operations.steering import PendingApproval


def sign_approval(pending: PendingApproval, digest: str, key: Path | None, signature_file: Path | None) -> str:
    """Return the signature if one is required: from its file, made with the key, or else made by the agent."""
    if key or signature_file:
        pending.check_has_signers()
    if not pending.needs_signature(digest):
        return ""
    if signature_file:
        return read_signature(signature_file)
    return sign_with_key(pending.message, key) if key else sign_with_agent(pending)


def read_signature(path: Path) -> str:
    try:
        return (read_open_file(sys.stdin.buffer, "-") if str(path) == "-" else read_user_file(path)).decode()
    except (OSError, UnicodeDecodeError) as error:
        raise BadInput(f"--signature {path}: {error}") from error


def sign_with_key(message: str, key: Path) -> str:
    """Return the armored signature. `ssh-keygen` asks for a passphrase on the terminal."""
    argv = ["ssh-keygen", "-q", "-Y", "sign", "-n", APPROVAL_NAMESPACE, "-f", str(key)]
    try:
        process = subprocess.run(argv, input=message.encode(), capture_output=True, check=False)
    except FileNotFoundError:
        raise BadInput(
            "ssh-keygen is not installed here: sign elsewhere, with --print-message and --signature"
        ) from None
    if process.returncode:
        reason = " ".join(process.stderr.decode(errors="replace").split())
        raise BadInput(f"ssh-keygen could not sign with {key}: {reason}")
    return process.stdout.decode()


def sign_with_agent(pending: PendingApproval) -> str:
    """Sign with the first key in the agent that may approve. BadInput lists the keys that may."""
    key = next((each for each in list_agent_keys() if each in pending.usable_keys), None)
    if key is None:
        signers = format_signers(pending.awaiting)
        raise BadInput(f"no key of your SSH agent can approve this: use --key FILE; keys that can: {signers}")
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "key.pub"
        path.write_text(f"{key}\n")
        return sign_with_key(pending.message, path)


def list_agent_keys() -> list[str]:
    """List the agent's public keys without comments; empty if there is no agent."""
    try:
        process = subprocess.run(["ssh-add", "-L"], capture_output=True, text=True, check=False)
    except FileNotFoundError:
        return []
    keys = []
    for line in process.stdout.splitlines() if process.returncode == 0 else ():
        try:
            keys.append(parse_public_key(line))
        except ValueError:
            continue
    return keys
