"""Who can open the backups is tried and not believed, and a new key is never written over an old one."""

import shlex
from pathlib import Path

import pytest

from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import BackupRun, filled_cluster
from tests.support.backup.signing import install_signing_key
from tests.support.cli.in_process_cli import InProcessCli
from worker.inventory_file import load_settings
from worker.service.setup.keys import create_signing_key, read_age_key

pytestmark = pytest.mark.slow


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> InProcessCli:
    return InProcessCli(tmp_path, capsys)


class EncryptedBackups:
    """A cluster whose backups are encrypted for two, of which one key is here and one in the safe."""

    def __init__(self, cli: InProcessCli) -> None:
        self.cli = cli
        install_signing_key(cli.root / "state")
        self.ours, self.escrow = AgeKeyFile(cli.root), AgeKeyFile(cli.root, "escrow.key")
        self.policy(self.ours, self.escrow)

    def policy(self, *recipients: AgeKeyFile) -> None:
        names = ", ".join(f'"{each.recipient}"' for each in recipients)
        policy = f'backup: {{store: here, recipients: [{names}], identities: ["{self.ours.reference}"]}}'
        lines = self.cli.config.read_text().splitlines()
        text = "\n".join(f"    {policy}" if line.strip().startswith("backup:") else line for line in lines)
        self.cli.config.write_text(f"{text}\n")

    def take(self, *recipients: AgeKeyFile) -> str:
        store = MemoryStore()
        backup_run = BackupRun(
            filled_cluster(), store, name="demo", recipients=tuple(each.recipient for each in recipients),
            identities=(recipients[0].reference,),
        )  # fmt: skip
        made = backup_run.carry_out()
        for key, data in store.objects.items():
            path = self.cli.root / "store" / key
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)
        return made.snapshot


@pytest.fixture
def encrypted(cli: InProcessCli) -> EncryptedBackups:
    return EncryptedBackups(cli)


def test_keys_ls_shows_identity_for_each_recipient(encrypted: EncryptedBackups) -> None:
    kept = encrypted.take(encrypted.ours, encrypted.escrow)
    code, output = encrypted.cli.json("keys", "ls", "demo")
    assert (code, output["newest"], output["still_for"]) == (0, kept, {})
    assert [(row["opened_by"], row["newest_backup"]) for row in output["recipients"]] == [
        ([encrypted.ours.reference], True),
        ([], True),
    ]
    assert "escrow" in encrypted.cli("keys", "ls", "demo")[1]


def test_keys_ls_reports_recipient_missing_in_newest_backup(encrypted: EncryptedBackups) -> None:
    encrypted.take(encrypted.ours)
    code, output = encrypted.cli.json("keys", "ls", "demo")
    assert (code, [row["newest_backup"] for row in output["recipients"]]) == (3, [True, False])


def test_keys_ls_counts_backups_for_former_keys(encrypted: EncryptedBackups) -> None:
    encrypted.take(encrypted.escrow)
    encrypted.policy(encrypted.ours)
    code, output = encrypted.cli.json("keys", "ls", "demo")
    assert (code, output["still_for"]) == (3, {encrypted.escrow.recipient: 1})
    assert "1 older backups can only be decrypted by" in encrypted.cli("keys", "ls", "demo")[1]


def test_keys_ls_warns_about_unencrypted_backups(cli: InProcessCli) -> None:
    code, out, _ = cli("keys", "ls", "demo")
    assert (code, "every Secret" in out) == (3, True)


def test_keys_test_decrypts_newest_backup_with_given_identity(encrypted: EncryptedBackups) -> None:
    kept = encrypted.take(encrypted.ours, encrypted.escrow)
    code, output = encrypted.cli.json("keys", "test", "demo", "--identity", str(encrypted.cli.root / "escrow.key"))
    assert (code, output["ok"], output["snapshot"]) == (0, True, kept)
    stranger = AgeKeyFile(encrypted.cli.root, "stranger.key")
    code, output = encrypted.cli.json("keys", "test", "demo", "--identity", str(encrypted.cli.root / stranger.name))
    assert (code, output["ok"], output["error"]["kind"]) == (6, False, "denied")


def test_keys_test_detects_changed_backup(encrypted: EncryptedBackups) -> None:
    encrypted.take(encrypted.ours, encrypted.escrow)
    path = next((encrypted.cli.root / "store").rglob("*.age"))
    path.write_bytes(path.read_bytes()[:-1] + b"?")
    assert encrypted.cli.json("keys", "test", "demo", "--identity", str(encrypted.cli.root / "escrow.key"))[0] == 7


def test_keys_rotate_writes_private_file_without_overwriting(encrypted: EncryptedBackups) -> None:
    kept = encrypted.take(encrypted.ours)
    file = encrypted.cli.root / "new.key"
    code, output = encrypted.cli.json("keys", "rotate", "demo", "--to", str(file))
    assert (code, output["needed_for"], output["file"]) == (0, [kept], str(file))
    assert file.stat().st_mode & 0o777 == 0o600
    assert output["recipient"] in file.read_text()
    before = file.read_bytes()
    code, out, err = encrypted.cli("keys", "rotate", "demo", "--to", str(file))
    assert (code, "already exists" in err, file.read_bytes()) == (2, True, before)
    assert "AGE-SECRET" not in out + err + str(output)


def test_keys_rotate_creates_matching_identity_and_recipient(encrypted: EncryptedBackups) -> None:
    file = encrypted.cli.root / "new.key"
    recipient = encrypted.cli.json("keys", "rotate", "demo", "--to", str(file))[1]["recipient"]
    text = encrypted.cli.config.read_text().replace(encrypted.ours.recipient, recipient)
    encrypted.cli.config.write_text(text.replace(encrypted.ours.reference, f"file:{file}"))
    assert encrypted.cli.json("keys", "ls", "demo")[1]["recipients"][0]["opened_by"] == [f"file:{file}"]


def test_keys_ls_without_encryption_advises_creating_a_key(cli: InProcessCli) -> None:
    code, out, _ = cli("keys", "ls", "demo")
    following = shlex.split(out.rpartition("next: ")[2])
    assert (code, following[3:]) == (3, ["keys", "new", "demo", "--to", str(cli.root / "demo-age.key")])
    code, out, _ = cli(*following[3:])
    assert (code, "instead of" in out, "beside the old one" in out) == (0, False, False)
    assert (cli.root / "demo-age.key").stat().st_mode & 0o777 == 0o600


def test_new_key_file_names_the_signer_of_this_machine(cli: InProcessCli) -> None:
    signer = create_signing_key(load_settings(cli.config))
    cli("keys", "new", "demo", "--to", str(cli.root / "new.key"))
    assert read_age_key(cli.root / "new.key", ()).names_signer(signer)
