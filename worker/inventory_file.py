"""Find and load the inventory file."""

import os
import re
import shlex
from dataclasses import dataclass
from pathlib import Path

from activities.user_files import read_user_file
from quorate.advice import Advice, advise
from quorate.errors import BadInput
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.parser import parse_with_warnings
from quorate.inventory.stores import Store
from quorate.text.encoding import decode_file_text

CONFIG_PLACES = ("quorate.yaml", "/etc/quorate/quorate.yaml")
STATE_DIR_LINE = re.compile(r"""^state_dir:[ \t]*(["']?)(/.*?)\1[ \t]*(?:[ \t]#.*)?$""", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Settings:
    """An inventory, and the file that it was read from."""

    path: Path
    inventory: Inventory
    warnings: tuple[str, ...] = ()  # what is valid but probably not meant, each as `FILE:LINE: field: what`
    source: Path | None = None  # the path as it was given: a symbolic link may later lead to another file

    @property
    def state(self) -> Path:
        return Path(self.inventory.state_dir)

    @property
    def operations(self) -> Path:
        return self.state / "operations"

    def get_cluster(self, name: str) -> Cluster:
        """Return a cluster. BadInput lists the existing ones."""
        if name not in self.inventory.clusters:
            names = ", ".join(sorted(self.inventory.clusters))
            raise BadInput(f"there is no cluster {name!r} in {self.path}; clusters: {names}")
        return self.inventory.clusters[name]

    def get_store(self, cluster: str, name: str = "") -> Store:
        """Return the primary store, or the copy of this name. BadInput lists the stores of the cluster."""
        stores = self.get_cluster(cluster).backup.stores
        if name and name not in stores:
            raise BadInput(f"{cluster} has no store {name!r}; its stores: {', '.join(stores)}")
        return self.inventory.stores[name or stores[0]]

    def advise(self, command: str, *, comment: str = "") -> Advice:
        """Advise a command of Quorate that names this inventory with `--config`."""
        return advise(f"--config {shlex.quote(str(self.path))} {command}", comment=comment)


def find_inventory_path(config_option: Path | None) -> Path:
    """Return the first that exists of --config, QUORATE_CONFIG, ./quorate.yaml and /etc/quorate/quorate.yaml."""
    given_path = config_option or (Path(value) if (value := os.environ.get("QUORATE_CONFIG")) else None)
    path = given_path or next((Path(place) for place in CONFIG_PLACES if Path(place).is_file()), None)
    if path is None:
        raise BadInput(
            f"no inventory found: neither {' nor '.join(CONFIG_PLACES)} exists. If you have one in another place, "
            "name it with --config FILE or QUORATE_CONFIG",
            next=advise("init", "USER@HOST", "--store", "s3://BUCKET/PREFIX", comment="or a directory as the store"),
        )
    return path


def load_settings(config_option: Path | None) -> Settings:
    path = find_inventory_path(config_option)
    try:
        data = read_user_file(path)
    except OSError as error:
        raise BadInput(f"{path}: {error.strerror}") from error
    return Settings(
        path.resolve(), *parse_with_warnings(decode_file_text(data, str(path)), str(path)), source=path.absolute()
    )


def salvage_settings(path: Path) -> Settings | None:
    """Read only `state_dir` from an invalid inventory, to find its daemon. None unless a daemon has run there."""
    try:
        match = STATE_DIR_LINE.search(read_user_file(path).decode(errors="replace"))
    except OSError:
        return None
    if not match or not os.path.lexists(f"{match[2]}/daemon.lock"):
        return None
    inventory = Inventory.model_construct(apiVersion="quorate/v1", state_dir=match[2], stores={}, clusters={})
    return Settings(path.resolve(), inventory)
