"""The kit: everything that a machine without anything needs, nothing that is a secret, and the same every time."""

import hashlib
import io
import json
import os
import subprocess
import sys
import zipfile
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from importlib import metadata
from pathlib import Path

import pytest
import zstandard

from quorate.backup.programs import ToolManifest
from quorate.backup.recovery_kit import (
    KIT_CONTENTS_FILE,
    CurrentKitState,
    Kit,
    KitFile,
    check_no_private_key,
    compare_kit,
    list_secret_references,
)
from quorate.common.errors import BadInput, Corrupt
from quorate.inventory.parser import parse_inventory
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.repository import ROOT
from worker.__main__ import run_command_line
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.kit import export_kit, list_kept_tools, open_kit
from worker.service.wheels import PACKAGES, build_wheel

pytestmark = pytest.mark.server  # slow: each packs all that is installed
DAY_S = 86400.0
PINNED = "node-a ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIG5RVM0Ty3lKnZLJ0qhEJhWNFYV0c5Fq4VxJ2Qm8ZL1c\n"


def run(*words: str) -> tuple[int, dict[str, object]]:
    argv = [sys.executable, "-P", "-m", "worker", *words, "-o", "json"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    return done.returncode, json.loads(done.stdout)


class Site:
    def __init__(self, root: Path) -> None:
        self.root, self.config = root, root / "quorate.yaml"
        self.config.write_text(INVENTORY.format(state=root / "state", store=root / "store"))
        (root / "state").mkdir()
        (root / "state" / "known_hosts").write_text(PINNED)
        (root / "state" / "id").write_text("-----BEGIN OPENSSH PRIVATE KEY-----\nsecret\n")
        self.keep_tool("3.6.14")

    @property
    def wiring(self) -> Wiring:
        return Wiring(load_settings(self.config), chain="test")

    def keep_tool(self, version: str, *, signed: bool = True) -> bytes:
        program = f"etcdutl {version}".encode()
        packed = zstandard.compress(program)
        tool = ToolManifest(
            key=f"tools/{version}-x86_64/etcdutl.backup-1-1.zst",
            program="etcdutl",
            version=version,
            architecture="x86_64",
            size_bytes=len(program),
            sha256=hashlib.sha256(program).hexdigest(),
            stored_bytes=len(packed),
            stored_sha256=hashlib.sha256(packed).hexdigest(),
            cluster="demo",
            node="a",
            path="/usr/bin/etcdutl",
            operation="backup-1",
            created_at=BACKUP_TIME,
        )
        (self.root / "store" / tool.key).parent.mkdir(parents=True)
        (self.root / "store" / tool.key).write_bytes(packed)
        (self.root / "store" / tool.manifest_key).write_bytes(tool.encode())
        if signed:
            (self.root / "store" / tool.signed_key).write_bytes(tool.sign(self.wiring.signing_key))
        return program


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Site:
    """One kit for all of them: to make it takes seconds."""
    site = Site(tmp_path_factory.mktemp("kit"))
    export_kit(site.wiring, site.root / "kit.zip", BACKUP_TIME)
    return site


def inside(path: Path) -> dict[str, bytes]:
    with zipfile.ZipFile(path) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def rewritten(path: Path, target: Path, change: Callable[[dict[str, bytes]], object]) -> Path:
    files = inside(path)
    change(files)
    with zipfile.ZipFile(target, "w") as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return target


class TestExport:
    def test_kit_contains_inventory_tools_runbooks_and_wheels(self, site: Site) -> None:
        found = inside(site.root / "kit.zip")
        trusting = f'{site.config.read_text()}    trust: ["{site.wiring.read_own_key()}"]\n'
        assert parse_inventory(found["quorate.yaml"].decode(), "kit") == parse_inventory(trusting, "kit")
        assert found[f"files{site.root}/state/known_hosts"] == PINNED.encode()
        assert found["tools/3.6.14-x86_64/etcdutl"] == b"etcdutl 3.6.14"
        assert {"runbooks/restore.md", "runbooks/alerts/QuorateSnapshotTooOld.md", "README.md"} <= found.keys()
        brought = {name.split("-")[0] for name in found if name.startswith("wheels/")}
        assert {"wheels/quorate", "wheels/botocore", "wheels/temporalio", "wheels/pydantic_core"} <= brought
        assert "wheels/pytest" not in brought

    def test_wheel_in_kit_contains_every_template(self, site: Site) -> None:
        (wheel,) = (
            data for name, data in inside(site.root / "kit.zip").items() if name.startswith("wheels/quorate-")
        )
        templates = {path.relative_to(ROOT).as_posix() for name in PACKAGES for path in (ROOT / name).rglob("*.html")}
        with zipfile.ZipFile(io.BytesIO(wheel)) as archive:
            assert "quorate/report/templates/report.html" in templates
            assert templates <= set(archive.namelist())

    def test_kit_has_signed_tools_only_and_a_cluster_named_tools_does_not_spoil_them(self, tmp_path: Path) -> None:
        site = Site(tmp_path)
        site.keep_tool("3.5.21", signed=False)
        manifest = tmp_path / "store/tools/c1/20261121T104500Z-100/manifest.json"
        manifest.parent.mkdir(parents=True)
        manifest.write_text("{}")
        signed, unsigned = list_kept_tools(site.wiring, "demo")
        assert ([each.version for each in signed], unsigned) == (["3.6.14"], ["tools/3.5.21-x86_64/etcdutl"])

    @pytest.mark.long
    def test_repeated_kit_export_gives_same_bytes(self, site: Site, tmp_path: Path) -> None:
        export_kit(site.wiring, tmp_path / "kit.zip", BACKUP_TIME)
        assert (tmp_path / "kit.zip").read_bytes() == (site.root / "kit.zip").read_bytes()

    @pytest.mark.long
    def test_kit_readme_lists_temporal_binary_as_missing(
        self, site: Site, tmp_path: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        run_command_line(["--config", str(site.config), "kit", "export", str(tmp_path / "kit.zip")])
        assert "the program `temporal` in PATH" in capsys.readouterr().out.partition("also needed:")[2]

    def test_kit_file_is_private_and_leaves_no_temporary_file(self, site: Site) -> None:
        assert (site.root / "kit.zip").stat().st_mode & 0o777 == 0o600
        assert not list(site.root.glob(".kit.zip*"))

    def test_kit_contains_no_secrets_and_names_them(self, site: Site) -> None:
        found = inside(site.root / "kit.zip")
        mine = {name: data for name, data in found.items() if not name.startswith(("wheels/", "server/"))}
        assert not [name for name, data in mine.items() if b"PRIVATE KEY" in data or b"secret\n" in data]
        assert f"`clusters.demo.ssh.identity`: `file:{site.root}/state/id`" in found["README.md"].decode()

    def test_kit_export_refuses_file_with_private_key(self, tmp_path: Path) -> None:
        site = Site(tmp_path)
        (tmp_path / "state" / "known_hosts").write_text(PINNED + "-----BEGIN OPENSSH PRIVATE KEY-----\n")
        with pytest.raises(BadInput, match="known_hosts contains a private key: no kit was written"):
            export_kit(site.wiring, tmp_path / "kit.zip", BACKUP_TIME)
        assert not (tmp_path / "kit.zip").exists()

    @pytest.mark.parametrize("secret", [b"AGE-SECRET-KEY-1Q", b"AGE-PLUGIN-X-1Q", b"-----BEGIN PRIVATE KEY-----"])
    def test_kit_export_recognizes_every_private_key_format(self, secret: bytes) -> None:
        with pytest.raises(BadInput):
            check_no_private_key("quorate.yaml", b"a: b\n" + secret)

    def test_kit_export_does_not_overwrite_file(self, site: Site) -> None:
        before = (site.root / "kit.zip").read_bytes()
        with pytest.raises(BadInput, match="already exists"):
            export_kit(site.wiring, site.root / "kit.zip", BACKUP_TIME)
        assert (site.root / "kit.zip").read_bytes() == before

    @pytest.mark.long
    @pytest.mark.parametrize(
        ("program", "finding"),
        [
            (b"of another size", "tools/3.6.14-x86_64/etcdutl is left out"),
            (b"etcdutl 6.6.66", "the tools in the store of demo are missing"),
        ],
    )
    def test_kit_without_known_hosts_and_tools_has_findings(
        self, tmp_path: Path, program: bytes, finding: str
    ) -> None:
        site = Site(tmp_path)
        (tmp_path / "state" / "known_hosts").unlink()
        (tmp_path / "store" / "tools/3.6.14-x86_64/etcdutl.backup-1-1.zst").write_bytes(zstandard.compress(program))
        code, output = run("--config", str(site.config), "kit", "export", str(tmp_path / "kit.zip"))
        assert code == 3
        assert [str(each).split(":")[0] for each in output["findings"]] == [  # type: ignore[attr-defined]
            f"{tmp_path}/state/known_hosts is not in the kit",
            finding,
            "it contains no restore tool",
        ]


class TestDamage:
    @pytest.mark.parametrize("name", ["quorate.yaml", "README.md", "tools/3.6.14-x86_64/etcdutl"])
    @pytest.mark.long
    def test_changed_file_in_kit_is_named(self, site: Site, tmp_path: Path, name: str) -> None:
        path = rewritten(site.root / "kit.zip", tmp_path / "k", lambda files: files.update({name: b"x"}))
        with pytest.raises(Corrupt, match=f"was changed after it was written: {name}"):
            open_kit(path)

    @pytest.mark.long
    def test_missing_or_added_file_in_kit_is_named(self, site: Site, tmp_path: Path) -> None:
        gone = rewritten(site.root / "kit.zip", tmp_path / "1", lambda files: files.pop("quorate.yaml"))
        more = rewritten(site.root / "kit.zip", tmp_path / "2", lambda files: files.update({"wheels/evil.whl": b""}))
        for path, name in ((gone, "quorate.yaml"), (more, "wheels/evil.whl")):
            with pytest.raises(Corrupt, match=name):
                open_kit(path)

    def test_truncated_kit_is_refused(self, site: Site, tmp_path: Path) -> None:
        (tmp_path / "k").write_bytes((site.root / "kit.zip").read_bytes()[:100_000])
        with pytest.raises(Corrupt, match="is not a kit"):
            open_kit(tmp_path / "k")
        with pytest.raises(BadInput, match="does not exist"):
            open_kit(tmp_path / "nothing")

    def test_kit_check_exits_7_for_flipped_bit(self, site: Site, tmp_path: Path) -> None:
        path = rewritten(
            site.root / "kit.zip", tmp_path / "k", lambda files: files.update({KIT_CONTENTS_FILE: b"{}"})
        )
        code, output = run("--config", str(site.config), "kit", "check", str(path))
        assert (code, output["error"]["kind"]) == (7, "corrupt")  # type: ignore[index]


@pytest.mark.long
def test_kit_check_names_changes_since_export(tmp_path: Path) -> None:
    site, kit = Site(tmp_path), str(tmp_path / "kit.zip")
    export_kit(site.wiring, Path(kit), datetime.now(UTC))
    assert run("--config", str(site.config), "kit", "check", kit)[1]["findings"] == []
    site.config.write_text(site.config.read_text().replace("/var/lib/etcd/default", "/var/lib/etcd/other"))
    (tmp_path / "state" / "known_hosts").write_text("")
    site.keep_tool("3.6.15")
    code, output = run("--config", str(site.config), "kit", "check", kit)
    assert (code, output["findings"]) == (
        3,
        [
            f"files{tmp_path}/state/known_hosts has changed",
            "quorate.yaml has changed",
            "tools/3.6.15-x86_64/etcdutl is missing in it",
        ],
    )


ONE, OTHER = KitFile(size_bytes=1, sha256="1" * 64), KitFile(size_bytes=1, sha256="2" * 64)


def told(kit: dict[str, KitFile], now: dict[str, KitFile], tools: frozenset[str] | None = frozenset()) -> list[str]:
    made = Kit(made_at=BACKUP_TIME, version="1", python="3.11", clusters=("demo",), bring={}, contents=kit)
    return list(
        compare_kit(made, CurrentKitState(BACKUP_TIME + timedelta(days=31), "2", "3.12", now, tools), 30 * DAY_S)
    )


def test_kit_differences_are_listed_separately() -> None:
    here = {"wheels/a.whl": ONE, "wheels/b.whl": OTHER, "quorate.yaml": ONE, "README.md": ONE}
    now = {"wheels/c.whl": ONE, "wheels/b.whl": ONE, "quorate.yaml": ONE}
    assert told(here, now) == [
        "it is 31 days old, at most 30 are allowed",
        "it contains Quorate 1, installed is 2",
        "its wheels are for 3.11, installed is 3.12",
        "wheels/a.whl no longer exists here",
        "wheels/b.whl has changed",
        "wheels/c.whl is missing in it",
    ]
    assert told({}, {}, None)[-1] == "the restore tools in the stores could not be read"


def test_kit_lists_secret_references_by_field(tmp_path: Path) -> None:
    text = INVENTORY.format(state=tmp_path, store=tmp_path / "store")
    text = text.replace("{store: here}", "{store: here, identities: ['file:/etc/age.key', 'env:ESCROW']}")
    assert list_secret_references(parse_inventory(text, "quorate.yaml")) == {
        "clusters.demo.backup.identities.0": "file:/etc/age.key",
        "clusters.demo.backup.identities.1": "env:ESCROW",
        "clusters.demo.ssh.identity": f"file:{tmp_path}/id",
    }


def test_kit_export_refuses_modified_library(tmp_path: Path) -> None:
    home = tmp_path / "thing-1.dist-info"
    home.mkdir()
    (tmp_path / "thing.py").write_text("as installed")
    (home / "METADATA").write_text("Metadata-Version: 2.1\nName: thing\nVersion: 1\n")
    (home / "WHEEL").write_text("Wheel-Version: 1.0\nTag: py3-none-any\n")
    (home / "RECORD").write_text("thing.py,sha256=9dBMZ7gU-pKNWdHHZJP8bJp3bP-5k0GG8vTZQ7lWcBs,12\n")
    with pytest.raises(Corrupt, match=r"thing\.py of thing was changed after the installation"):
        build_wheel(metadata.PathDistribution(home))


def test_rebuilt_wheel_has_all_platform_tags() -> None:
    name, data = build_wheel(metadata.distribution("cryptography"))
    assert name.startswith(f"cryptography-{metadata.version('cryptography')}-cp")
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        assert any(each.endswith(".so") for each in archive.namelist())


@pytest.mark.long
def test_kit_installs_without_package_registry(site: Site, tmp_path: Path) -> None:
    """As its README says, and what was installed from it makes the same kit again."""
    home, venv = tmp_path / "kit", tmp_path / "venv" / "bin"
    with zipfile.ZipFile(site.root / "kit.zip") as archive:
        archive.extractall(home)
    away = {**os.environ, "PIP_INDEX_URL": "http://127.0.0.1:1", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
    away.pop("PYTHONPATH", None)

    def typed(*argv: str) -> str:
        done = subprocess.run(argv, cwd=home, env=away, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    typed(sys.executable, "-m", "venv", str(venv.parent))
    section = (home / "README.md").read_text().partition("python3 -m venv venv")[2].partition("##")[0]
    typed("sh", "-ec", section.replace("venv/bin", str(venv)))
    assert "No broken requirements" in typed(str(venv / "pip"), "check")
    assert "clusters: demo" in typed(str(venv / "quorate"), "--config", "quorate.yaml", "config", "validate")
    assert "quorum-loss" in typed(str(venv / "quorate"), "--config", "quorate.yaml", "drill", "ls")
    output = typed(
        str(venv / "quorate"),
        "--config",
        "quorate.yaml",
        "kit",
        "check",
        str(site.root / "kit.zip"),
        "--older-than",
        "100000d",
        "-o",
        "json",
    )
    assert json.loads(output)["findings"] == []
