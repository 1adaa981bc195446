"""The user with which `quorate init` logs in to etcd. It comes from the variables of etcdctl."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from quorate.common.errors import NOTHING_DONE, BadInput
from quorate.etcd.members import EtcdTarget
from worker.service.setup.files import SecretFiles

PASSWORD_FILE, PASSWORD_VARIABLE = "etcd-password", "ETCDCTL_PASSWORD"


@dataclass(frozen=True, slots=True)
class EtcdUser:
    """Without a name, Quorate does not log in."""

    name: str = ""
    password: str = field(default="", repr=False)

    @property
    def variables(self) -> dict[str, str]:
        return {PASSWORD_VARIABLE: self.password}

    def add_login(self, target: EtcdTarget, pki: Path | None = None) -> EtcdTarget:
        """Refer to the password by its file in `pki`, or else by its entry in `variables`."""
        password = f"file:{pki / PASSWORD_FILE}" if pki else f"env:{PASSWORD_VARIABLE}"
        return replace(target, user=self.name, password=password) if self.name else target

    def save_password(self, pki: Path, files: SecretFiles) -> tuple[str, ...]:
        """Write the file of the password, and return the note about it."""
        if not self.name:
            return ()
        files.write(pki / PASSWORD_FILE, f"{self.password}\n".encode())
        return (f"The daemon reads the password of {self.name} from {pki / PASSWORD_FILE}.",)


def read_etcd_user(environment: Mapping[str, str]) -> EtcdUser:
    name, _, password = environment.get("ETCDCTL_USER", "").partition(":")
    password = environment.get(PASSWORD_VARIABLE) or password
    if name and not password:
        raise BadInput(f"ETCDCTL_USER has no password: set {PASSWORD_VARIABLE} too", outcome=NOTHING_DONE)
    return EtcdUser(name, password)
