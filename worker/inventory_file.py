"""Find and load the inventory file."""

import os
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from activities.path_checks import is_regular_file
from activities.user_files import read_user_file
from quorate.advice import Advice, advise
from quorate.errors import BadInput
from quorate.inventory.fields import join_some
from quorate.text.encoding import decode_file_text
from worker.included_files import read_included

if TYPE_CHECKING:  # it would delay the overview of a large fleet
    from quorate.inventory.models import Cluster, Inventory
    from quorate.inventory.parser import FindMistakes
    from quorate.inventory.stores import Store

CONFIG_PLACES = ("quorate.yaml", "/etc/quorate/quorate.yaml")
STATE_DIR_LINE = re.compile(r"""^state_dir:[ \t]*(["']?)(/.*?)\1[ \t]*(?:[ \t]#.*)?$""", re.MULTILINE)


class HasState(Protocol):
    """Names a state directory. That is enough to read the files of its daemon."""

    @property
    def state(self) -> Path: ...


@dataclass(frozen=True, slots=True)
class UnparsedSettings:
    """An inventory file of which only `state_dir` has been read."""

    path: Path
    state: Path

    @property
    def operations(self) -> Path:
        return self.state / "operations"


@dataclass(frozen=True, slots=True)
class Settings:
    """An inventory, and the files that it was read from."""

    path: Path
    inventory: Inventory
    list_warnings: Callable[[], tuple[str, ...]] = field(default=tuple, compare=False)
    source: Path | None = None  # the path as it was given: a symbolic link may later lead to another file
    include: tuple[str, ...] = ()
    cluster_files: Mapping[str, str] = field(default_factory=dict)  # of the clusters that are not in the main file

    @property
    def warnings(self) -> tuple[str, ...]:
        """The settings that are valid but probably not meant, each as `FILE:LINE: field: what`."""
        return self.list_warnings()

    @property
    def state(self) -> Path:
        return Path(self.inventory.state_dir)

    @property
    def operations(self) -> Path:
        return self.state / "operations"

    @property
    def console_url(self) -> str:
        """The address with which links to the console begin; "" without a console."""
        return self.inventory.console.link_base if self.inventory.console else ""

    def get_cluster(self, name: str) -> Cluster:
        """Return a cluster. BadInput lists the existing ones, the most similar first."""
        if name not in self.inventory.clusters:
            existing = sorted(self.inventory.clusters)
            names = join_some(list(dict.fromkeys([*get_close_matches(name, existing, 1), *existing])))
            raise BadInput(f"there is no cluster {name!r} in {self.path}; clusters: {names}")
        return self.inventory.clusters[name]

    def get_cluster_file(self, name: str) -> Path:
        """Return the file in which a cluster is written."""
        return Path(self.cluster_files.get(name, self.path))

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
    try:
        path = given_path or next((Path(place) for place in CONFIG_PLACES if is_regular_file(Path(place))), None)
    except OSError as error:  # the next place could have the inventory of other clusters
        raise BadInput(
            f"cannot look for the inventory at {error.filename}: {error.strerror}. Run the command as root, or name "
            "an inventory with --config FILE or QUORATE_CONFIG"
        ) from error
    if path is None:
        raise BadInput(
            f"no inventory found: neither {' nor '.join(CONFIG_PLACES)} exists. If you have one in another place, "
            "name it with --config FILE or QUORATE_CONFIG",
            next=advise("init", "USER@HOST", "--store", "s3://BUCKET/PREFIX", comment="or a directory as the store"),
        )
    return path


def load_settings(config_option: Path | None, find_more: FindMistakes | None = None) -> Settings:
    from quorate.inventory.parser import parse_files

    path = find_inventory_path(config_option)
    data = read_main_bytes(path)
    parsed = parse_files(decode_file_text(data, str(path)), str(path), partial(read_included, path), find_more)
    return Settings(
        path.resolve(), parsed.inventory, parsed.list_warnings, path.absolute(), parsed.include, parsed.cluster_files
    )


def parse_edited_inventory(main: Path, edits: Mapping[Path, bytes]) -> Inventory:
    """Parse the inventory as it would be if some of its files had these contents."""
    from quorate.inventory.parser import parse_inventory

    included = {str(path): data for path, data in edits.items() if path != main}
    text = decode_file_text(edits.get(main) or read_main_bytes(main), str(main))
    return parse_inventory(text, str(main), lambda pattern: read_included(main, pattern) | included)


def read_main_bytes(path: Path) -> bytes:
    try:
        return read_user_file(path)
    except OSError as error:
        raise BadInput(f"{path}: {error.strerror}") from error


def read_unparsed_settings(path: Path) -> UnparsedSettings | None:
    """Read only `state_dir` to find the daemon; the rest may be invalid. None unless a daemon has run there."""
    try:
        match = STATE_DIR_LINE.search(read_user_file(path).decode(errors="replace"))
    except OSError:
        return None
    if not match or not os.path.lexists(f"{match[2]}/daemon.lock"):
        return None
    return UnparsedSettings(path.resolve(), Path(match[2]))


def salvage_settings(path: Path) -> Settings | None:
    """Return settings with the state directory of an inventory that may be invalid, and without any cluster."""
    from quorate.inventory.models import Inventory

    if not (unparsed := read_unparsed_settings(path)):
        return None
    inventory = Inventory.model_construct(
        apiVersion="quorate/v1", state_dir=str(unparsed.state), stores={}, clusters={}
    )
    return Settings(unparsed.path, inventory)
