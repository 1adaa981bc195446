"""`quorate init` against a lab: what it writes is the lab's own inventory, but for the lines that it marks."""

import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from deploy.lab.lab import Lab
from quorate.common.yaml_reader import FieldPath, read_yaml
from quorate.inventory.parser import parse_inventory
from quorate.inventory.writer import DECISION_MARK
from tests.support.cli.fast_command import run_quorate

PROTECTION = re.compile(r"stores\.|temporal\.binary|clusters\.[^.]+\.(backup|trust|environment|objectives)\b")


@dataclass(frozen=True)
class DraftedInventory:
    code: int
    said: dict[str, Any]
    config: Path

    @property
    def text(self) -> str:
        return self.config.read_text()

    def differing(self, lab: Lab) -> set[str]:
        """Every field that is not as in the lab's own inventory, and stands on no marked line.

        Where a lab's daemon serves its figures no cluster can tell, nor that faults may be laid there.
        An `id` is always a new one, and `records`, `console`, `undelete` and `ca_keys` are the same in every draft.
        Only a lab has `default_source: backup`.
        """
        mine, theirs = (load_inventory(path) for path in (self.config, Path(lab.config)))
        return {
            ".".join(map(str, loc))
            for loc in list_differing_fields(mine, theirs)
            if loc not in {("metrics",), ("id",), ("records",), ("console",)}
            and loc[-1] not in {"drills", "undelete", "ca_keys", "default_source"}
            and not self._is_marked(loc)
        }

    def _is_marked(self, loc: FieldPath) -> bool:
        """Whether the field, or a section around it, is written on a marked line."""
        document, lines = read_yaml(self.text), self.text.splitlines()
        return any(DECISION_MARK in lines[document.find_line(loc[:end]) - 1] for end in range(1, len(loc) + 1))


def omit_protection(fields: set[str]) -> set[str]:
    """Leave out what `init` decides by itself for a broken cluster. In a draft, these fields are marked."""
    return {each for each in fields if not PROTECTION.match(each)}


def load_inventory(path: Path) -> dict[str, Any]:
    return parse_inventory(path.read_text(), str(path)).model_dump()


def list_differing_fields(mine: object, theirs: object, loc: FieldPath = ()) -> Iterator[FieldPath]:
    if isinstance(mine, dict) and isinstance(theirs, dict):
        for key in {*mine, *theirs}:
            yield from list_differing_fields(mine.get(key), theirs.get(key), (*loc, key))
    elif isinstance(mine, list | tuple) and isinstance(theirs, list | tuple) and len(mine) == len(theirs):
        for number, pair in enumerate(zip(mine, theirs, strict=True)):
            yield from list_differing_fields(*pair, (*loc, number))
    elif mine != theirs:
        yield loc


def draft_inventory(lab: Lab, home: Path, *more: str, host: int = 0) -> DraftedInventory:
    """With the key that the lab gave us, and nothing else of it."""
    home.mkdir(exist_ok=True)
    config = home / "quorate.yaml"
    argv = ["init", f"{lab.spec.account}@{lab.nodes[host].address}", "--cluster", lab.name]
    argv += ["--identity", str(lab.folder / "ssh/id_ed25519"), "--out", str(config), "-o", "json", *more]
    done = run_quorate(*argv, timeout_s=180)
    assert "Traceback" not in done.stderr, done.stderr
    return DraftedInventory(done.returncode, json.loads(done.stdout), config)


def existing_credentials(lab: Lab) -> tuple[str, ...]:
    """What whoever works on this lab has already: host keys pinned, a certificate for etcd, a kubeconfig."""
    kubeconfig = ("--kubeconfig", lab.kubeconfig) if lab.kubeconfig else ()
    return (
        *("--ca", lab.etcd.ca, "--cert", lab.etcd.cert, "--key", lab.etcd.key, *kubeconfig),
        *("--known-hosts", str(lab.folder / "ssh/known_hosts"), "--state-dir", str(lab.folder / "state")),
    )


def host_key_fingerprints(lab: Lab) -> tuple[str, ...]:
    """As each console would say them."""
    listed = subprocess.run(
        ["ssh-keygen", "-lf", str(lab.folder / "ssh/known_hosts")], capture_output=True, text=True, check=True
    )
    return tuple(word for line in listed.stdout.splitlines() for word in ("--fingerprint", line.split()[1]))
