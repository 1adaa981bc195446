"""Sign an approval with `ssh-keygen`, using a key in a file or in an SSH agent."""

import subprocess
import tempfile
from pathlib import Path

from quorate.engine.approval import APPROVAL_NAMESPACE, format_signers
from quorate.engine.operation import AwaitedApproval
from quorate.errors import BadInput
from quorate.ssh_signatures import parse_public_key


def sign_with_key(message: str, key: Path) -> str:
    """Return the armored signature. `ssh-keygen` asks for a passphrase on the terminal."""
    argv = ["ssh-keygen", "-q", "-Y", "sign", "-n", APPROVAL_NAMESPACE, "-f", str(key)]
    try:
        done = subprocess.run(argv, input=message.encode(), capture_output=True, check=False)
    except FileNotFoundError:
        raise BadInput(
            "ssh-keygen is not installed here: sign elsewhere, with --print-message and --signature"
        ) from None
    if done.returncode:
        said = " ".join(done.stderr.decode(errors="replace").split())
        raise BadInput(f"ssh-keygen could not sign with {key}: {said}")
    return done.stdout.decode()


def sign_with_agent(message: str, awaiting: AwaitedApproval) -> str:
    """Sign with the first key in the agent that may approve. BadInput lists the keys that may."""
    wanted = {each.key for each in awaiting.signers if each.name not in awaiting.approved_by}
    key = next((each for each in list_agent_keys() if each in wanted), None)
    if key is None:
        raise BadInput(
            f"no key of your SSH agent can approve this: use --key FILE; keys that can: {format_signers(awaiting)}"
        )
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "key.pub"
        path.write_text(f"{key}\n")
        return sign_with_key(message, path)


def list_agent_keys() -> list[str]:
    """List the agent's public keys without comments; empty if there is no agent."""
    try:
        done = subprocess.run(["ssh-add", "-L"], capture_output=True, text=True, check=False)
    except FileNotFoundError:
        return []
    out = []
    for line in done.stdout.splitlines() if done.returncode == 0 else ():
        try:
            out.append(parse_public_key(line))
        except ValueError:
            continue
    return out
