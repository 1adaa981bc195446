"""Give a server the token of a backup, in the place from which it takes its present one."""

from dataclasses import dataclass, replace

from quorate.distributions.server_settings import Setting, replace_setting_text
from quorate.distributions.server_state import ServerState
from quorate.errors import Refusal
from quorate.node.supervision.systemd import RELOAD_COMMAND
from quorate.remote.command import Command

BUNDLE_SOURCE = "the bundle of the backup"
_KEEP = """umask 077; [ ! -e "$0" ] || exit 0
readlink -ez -- "$@" | tar -cPf "$0.part" --null -T - && sync -d "$0.part" && mv "$0.part" "$0" &&
sync -d "${0%/*}" """
_PUT_BACK = r"""[ -e "$0" ] || exit 0
tar -xPpf "$0" && tar --quoting-style=literal -tPf "$0" | xargs -r -d '\n' sync -f"""
_WRITE = """umask 077; f=$(readlink -m -- "$0"); [ ! -e "$f" ] || cp -a "$f" "$f.part" || exit
cat >"$f.part" && [ "$(stat -c %s "$f.part")" = "$1" ] && sync -d "$f.part" &&
mv "$f.part" "$f" && sync -d "${f%/*}" """


def assume_token(server: ServerState, token: str) -> ServerState:
    """Return the server as it would start with the token. Refusal if its files cannot be given that one."""
    build_token_files(server, token)
    return replace(server, token=Setting(token, BUNDLE_SOURCE), present_token=server.token.value)


def format_present_tokens(server: ServerState) -> bytes:
    """Format the configured token, and the one that a rotation has written if that differs."""
    tokens = (server.token.value, *([server.written_token] if server.has_changed_token else []))
    return "".join(f"{each}\n" for each in tokens).encode()


def build_token_files(server: ServerState, token: str) -> dict[str, bytes]:
    """Return the new content of each file that changes, by path."""
    settings, line = server.settings, f"{token}\n".encode()
    files = {f"{settings.server_dir}/token": line}
    if path := settings.get_path("token-file"):
        return files | {path: line}
    if settings.get_value("token") in {"", token}:
        return files
    edited = {
        path: replace_setting_text(old, settings, "token", token) for path, old in server.settings_files.items()
    }
    if changed := {path: new for path, new in edited.items() if new != server.settings_files[path]}:
        return files | changed
    raise Refusal(
        f"{server.node_name} has its token in {server.token.source} in a form that Quorate cannot replace: write it "
        "as `token: VALUE`, or name a `token-file`; nothing was changed"
    )


@dataclass(frozen=True, slots=True)
class TokenFiles:
    """The backup's token, and a copy of the files with the present one, in the operation's directory on a node."""

    home: str

    @property
    def archive(self) -> str:
        return f"{self.home}/present-token.tar"

    @property
    def backup_token(self) -> str:
        return f"{self.home}/backup-token"

    def build_read(self) -> Command:
        """Print the token of the backup, or nothing if none was sent."""
        return Command(("sh", "-c", '[ ! -e "$0" ] || cat -- "$0"', self.backup_token))

    def build_copy_command(self, paths: tuple[str, ...]) -> Command:
        """Copy the files once. A later attempt would find the old token in some of them."""
        return Command(("sh", "-c", _KEEP, self.archive, *paths))

    def build_undo_commands(self) -> tuple[Command, ...]:
        return Command(("sh", "-c", _PUT_BACK, self.archive)), RELOAD_COMMAND


def build_secret_write(path: str, size_bytes: int) -> Command:
    """Replace a file by the input, if all of that arrives. Its owner and mode stay."""
    return Command(("sh", "-c", _WRITE, path, str(size_bytes)))
