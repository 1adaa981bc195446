"""What `quorate init` settles before it asks a node: the store, the name, the age key and the signers."""

import os
import shlex
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import paramiko
import pytest

from activities.adapters.crypto.signatures import Ed25519SigningKey, load_signing_key
from deploy.lab import s3 as lab_s3
from deploy.lab.binaries import VERSITYGW, make_recipe
from quorate.backup.catalogue import Encryption
from quorate.backup.programs import NodeTool
from quorate.backup.signatures import sign_manifest
from quorate.cluster.discovery.credential_files import DraftValue
from quorate.cluster.discovery.inventory_draft import draft_inventory
from quorate.common.errors import BadInput, Denied
from quorate.common.ssh_signatures import format_fingerprint
from quorate.inventory.writer import format_inventory
from quorate.remote.known_hosts import HostKey
from tests.fakes.sshd import sshd
from tests.support.backup.manifests import STORED_BYTES, prod_manifest
from tests.support.backup.signing import FOREIGN_KEY, SIGNING_KEY, strip_signature
from tests.support.cli.in_process_cli import Capture
from tests.support.cli.terminal_session import run_on_terminal
from tests.support.cluster.demo_cluster import SSH
from tests.support.node.visited_nodes import visited_node
from worker.__main__ import run_command_line
from worker.cli.common.questions import TerminalDialog
from worker.service.setup.discovery import InitOptions, add_local_store, build_draft_input
from worker.service.setup.files import replace_inventory, write_secret_files
from worker.service.setup.findings import describe_newer_backups
from worker.service.setup.keys import AgeKey, make_age_key, read_age_key, record_signer
from worker.service.setup.protection import ProtectionPlan, ProtectionQuestions
from worker.service.setup.store import ChosenStore, StoreFlags, build_store

pytestmark = pytest.mark.slow

INIT = ("init", "kim@127.0.0.1", "--port", "1", "--identity", "id")  # nothing listens there
OLD, FOREIGN = (format_fingerprint(each.public_key) for each in (SIGNING_KEY, FOREIGN_KEY))
INVENTORY = """\
apiVersion: quorate/v1
state_dir: {home}/state
stores:
  here: {{directory: {home}/store}}
clusters:
  main:
    ssh: {{user: root, identity: "file:/id", known_hosts: /hosts}}
    etcd: {{data_dir: /var/lib/etcd}}
    members: [{{name: a, host: a, peer_urls: ["http://a:2380"], client_urls: ["http://a:2379"]}}]
    backup: {{store: here}}
"""


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_CONFIG"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "id").write_text("x")
    return tmp_path


@pytest.fixture
def key(home: Path) -> AgeKey:
    made = make_age_key(home / "safe.key")
    made.path.write_bytes(made.format_file(SIGNING_KEY.public_key))
    return made


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[lab_s3.S3]:
    make_recipe(VERSITYGW, print)
    folder = tmp_path_factory.mktemp("s3")
    yield lab_s3.start_store(folder, "init")
    lab_s3.stop_store(folder)


def store_backup(minutes: int, signing: Ed25519SigningKey | None, key: AgeKey | None = None) -> str:
    manifest = prod_manifest(minutes, revision=100 + minutes)
    if key:
        encryption = Encryption(recipients=key.recipients)
        manifest = manifest.model_copy(update={"key": f"{manifest.key}.age", "encryption": encryption})
    manifest = sign_manifest(manifest, signing) if signing else strip_signature(manifest)
    Path("store", manifest.directory).mkdir(parents=True)
    Path("store", manifest.key).write_bytes(STORED_BYTES)
    Path("store", manifest.manifest_key).write_bytes(manifest.encode())
    return manifest.id


def settle(*, age_keys: tuple[str, ...] = (), trust: tuple[str, ...] = (), cluster: str = "prod") -> ProtectionPlan:
    store = build_store(StoreFlags("./store"), {})
    return ProtectionQuestions(store, Path.cwd(), Path("state"), (), TerminalDialog(may_ask=False)).settle_plan(
        cluster, age_keys, trust
    )


def list_files(home: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in home.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (("--store", "gs://bucket"), 2, "s3://BUCKET/PREFIX"),
        (("--store", "s3:/bucket"), 2, "s3://BUCKET/PREFIX"),
        (("--store", "s3://Bucket_"), 2, "the name of a bucket"),
        (("--store", "s3://bucket/a b"), 2, "the prefix"),
        (("--store", "s3://bucket/../x"), 2, "prefix"),
        (("--store", "s3://bucket", "--s3-endpoint", "localhost:1"), 2, "expected a URL"),
        (("--store", "./store", "--s3-region", "eu-west-1"), 2, "need --store s3://"),
        (("--store", "id/store"), 6, "cannot be created"),
        (("--trust", "none"), 2, "need --store"),
        (("--store", "./store", "--trust", OLD), 2, "matches no backup"),
        (("--store", "./store", "--age-key", "nosuch"), 2, "nosuch"),
        (("--store", "./store", "--age-key", "id"), 2, "age identity"),
        (("--add",), 2, "no inventory"),
        (("--store", "./store"), 6, "another member"),
    ],
)
def test_init_that_fails_writes_nothing(
    home: Path, capsys: Capture, words: tuple[str, ...], code: int, message: str
) -> None:
    assert run_command_line([*INIT, *words]) == code
    assert message in capsys.readouterr().err
    assert [path.name for path in home.iterdir()] == ["id"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("--cluster", "main"), "has a cluster main already"),
        ((), "has a cluster main already"),
        (("--cluster", "b", "--store", "hree"), "has no store 'hree'; it has: here"),
        (("--cluster", "b", "--state-dir", "elsewhere"), "--state-dir differs"),
    ],
)
def test_add_refuses_before_it_asks_a_node(home: Path, capsys: Capture, words: tuple[str, ...], message: str) -> None:
    Path("quorate.yaml").write_text(INVENTORY.format(home=home))
    before = list_files(home)
    assert run_command_line([*INIT, "--add", *words]) == 2
    assert (message in capsys.readouterr().err, list_files(home)) == (True, before)


def test_one_error_names_every_flag_that_a_store_with_backups_needs(home: Path, key: AgeKey, capsys: Capture) -> None:
    store_backup(0, SIGNING_KEY, key)
    before = list_files(home)
    assert run_command_line([*INIT, "--store", "./store"]) == 2
    words = shlex.split(capsys.readouterr().err.rpartition("next: ")[2], comments=True)
    assert (" ".join(words[-6:]), list_files(home)) == ("--cluster prod --age-key FILE --trust SIGNER", before)
    assert run_command_line([{"FILE": str(key.path), "SIGNER": OLD}.get(word, word) for word in words[1:]]) == 6
    assert "another member" in capsys.readouterr().err


def test_the_same_error_asks_for_the_host_key_of_the_first_node(home: Path, key: AgeKey, capsys: Capture) -> None:
    store_backup(0, SIGNING_KEY, key)
    before, host_key = list_files(home), paramiko.ECDSAKey.generate()
    with sshd(host_key) as machine:
        assert run_command_line([*INIT, "--store", "./store", "--port", str(machine.port)]) == 2
    fingerprint = HostKey(host_key.get_name(), host_key.get_base64()).fingerprint
    assert f"--trust SIGNER --fingerprint {fingerprint}" in capsys.readouterr().err
    assert (list_files(home), machine.logins) == (before, [])


def test_broken_cluster_gets_a_directory_with_keys_and_a_finding(home: Path) -> None:
    draft = InitOptions(DraftValue("main", decide="Name it."), *(home / each for each in ("q", "state", "pki", "h")))
    options = add_local_store(draft, TerminalDialog(may_ask=False))
    assert options.plan
    assert (options.cluster, options.copies_from_node) == (DraftValue("main"), True)
    assert (options.plan.store.settings.directory, options.plan.keys[0].is_new) == (str(home / "backups"), True)
    assert "not off site" in options.plan.store.finding


@pytest.mark.parametrize("has_tool", [True, False])
def test_restore_tool_of_the_store_needs_no_decision(home: Path, key: AgeKey, *, has_tool: bool) -> None:
    store_backup(0, SIGNING_KEY, key)
    bare = visited_node("a", tools="")
    assert bare.there
    nodes = (replace(bare, seen=replace(bare.there, architecture="x86_64")),)
    tool = NodeTool("a", "/bin/etcdutl", prod_manifest(0).source.version, "x86_64" if has_tool else "aarch64")
    Path("store", tool.name).parent.mkdir(parents=True)
    Path("store", f"{tool.name}.json").write_text("{}")
    plan = settle(age_keys=("safe.key",), trust=(OLD,))
    options = InitOptions(DraftValue("prod"), home / "q", home / "state", home / "pki", home / "h", plan=plan)
    text = format_inventory(draft_inventory(build_draft_input(options, SSH, nodes), nodes).entries)
    assert ("None was found" in text, "takes it from the store" in text) == (not has_tool, has_tool)


def test_suggested_command_trusts_only_the_signer_that_the_key_file_names(key: AgeKey) -> None:
    store_backup(0, SIGNING_KEY, key)
    store_backup(1, FOREIGN_KEY, key)
    with pytest.raises(BadInput, match="these signers") as asked:
        settle(age_keys=("safe.key",))
    assert (OLD in asked.value.next, FOREIGN in asked.value.next) == (True, False)


def test_newer_backup_of_a_stranger_does_not_make_the_right_key_wrong(home: Path, key: AgeKey) -> None:
    ours = store_backup(0, SIGNING_KEY, key)
    theirs = store_backup(1, FOREIGN_KEY, make_age_key(home / "theirs.key"))
    newest = settle(age_keys=("safe.key",), trust=(OLD,)).newest
    assert (newest and newest.id) == ours
    with pytest.raises(BadInput, match=f"does not decrypt {theirs}"):
        settle(age_keys=("safe.key",), trust=(OLD, FOREIGN))


def test_nothing_is_asked_if_the_questions_would_go_to_a_file(
    monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    assert run_command_line(list(INIT)) == 6
    assert "Store:" not in capsys.readouterr().err


def test_only_backups_of_trusted_signers_count(key: AgeKey) -> None:
    ours, _, unsigned = store_backup(0, SIGNING_KEY, key), store_backup(1, FOREIGN_KEY), store_backup(2, None)
    plans = [settle(age_keys=("safe.key",), trust=(word,)) for word in (OLD, "unsigned", "none")]
    assert [(plan.newest and plan.newest.id, plan.has_backups) for plan in plans] == [
        (ours, True),
        (unsigned, True),
        (None, True),
    ]


def test_key_of_this_machine_and_key_file_beside_inventory_need_no_question(home: Path, key: AgeKey) -> None:
    backup = store_backup(0, load_signing_key(home / "state/signing.key"), key)
    key.path.rename("prod-age.key")
    plan = settle()
    assert (plan.newest and plan.newest.id, plan.keys[0].recipients) == (backup, key.recipients)


def test_key_that_does_not_decrypt_newest_backup_is_refused(home: Path, key: AgeKey) -> None:
    backup = store_backup(0, SIGNING_KEY, make_age_key(home / "lost.key"))
    with pytest.raises(BadInput, match=f"does not decrypt {backup}"):
        settle(age_keys=(str(key.path),), trust=(OLD,))
    assert settle(age_keys=("new",), trust=(OLD,)).keys[0].is_new


def test_backups_of_another_name_raise_no_question(key: AgeKey) -> None:
    store_backup(0, SIGNING_KEY, key)
    assert not settle(cluster="stage").has_backups


def test_terminal_is_asked_for_store_name_key_and_signers_and_again_after_a_mistake(home: Path, key: AgeKey) -> None:
    store_backup(0, SIGNING_KEY, key)
    store_backup(1, FOREIGN_KEY, key)
    answers = [
        ("Store:", "yes"),
        ("Store:", "~/store"),
        ("Name of the cluster [prod]:", "Prod!"),
        ("Name of the cluster [prod]:", ""),
        ("copy of the key:", "nosuch"),
        ("copy of the key:", "~/safe.key"),
        (f"Is {OLD} the key of one of your machines? [y/N]", "y"),
        (f"Is {FOREIGN} the key of one of your machines? [y/N]", ""),
    ]
    code, screen = run_on_terminal(INIT, answers, home, os.environ)
    assert (code, " ".join(screen.split()).count("your key file names this signer"), "another member" in screen) == (
        6,
        1,
        True,
    )


def test_s3_settings_come_from_flags_then_variables_then_profile(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (home / "config").write_text("[profile ops]\nregion = eu-north-1\nendpoint_url = http://127.0.0.1:1\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(home / "config"))
    monkeypatch.setenv("AWS_PROFILE", "ops")
    flags = StoreFlags("s3://bucket/a/b/")
    stores = [build_store(flags, {})]
    monkeypatch.setenv("AWS_REGION", "eu-west-1")
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:2")
    stores += [build_store(flags, {}), build_store(replace(flags, endpoint="http://127.0.0.1:3", region="x"), {})]
    assert [(each.settings.s3.region, each.settings.place) for each in stores if each.settings.s3] == [
        (region, f"s3://bucket/a/b at http://127.0.0.1:{port}")
        for port, region in enumerate(("eu-north-1", "eu-west-1", "x"), 1)
    ]
    assert "AWS_PROFILE=ops" in stores[0].note


@pytest.mark.parametrize("token", ["AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN"])
def test_temporary_s3_keys_are_a_finding_and_are_not_copied(monkeypatch: pytest.MonkeyPatch, token: str) -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", token):
        monkeypatch.setenv(name, "x")
    store = build_store(StoreFlags("s3://bucket"), {})
    assert (store.keys, token in store.finding) == ({}, True)


@pytest.mark.parametrize(
    ("config", "expires"),
    [
        ("sso_session = work", True),
        ("aws_access_key_id = x\naws_session_token = x", True),
        ("role_arn = x\nsource_profile = login\n[profile login]\nsso_start_url = x", True),
        ("role_arn = x\nsource_profile = default\naws_access_key_id = x\n[profile other]\nsso_session = x", False),
    ],
)
def test_profile_that_needs_a_login_is_a_finding_unless_variables_have_keys(
    home: Path, monkeypatch: pytest.MonkeyPatch, config: str, *, expires: bool
) -> None:
    (home / "config").write_text(f"[default]\n{config}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(home / "config"))
    assert bool(build_store(StoreFlags("s3://bucket"), {}).finding) is expires
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "x")
    assert not build_store(StoreFlags("s3://bucket"), {}).finding


@pytest.mark.server
def test_unusable_bucket_is_named_before_anything_is_written(
    home: Path, s3: lab_s3.S3, monkeypatch: pytest.MonkeyPatch
) -> None:
    def settle_bucket(bucket: str) -> ChosenStore:
        store = build_store(StoreFlags(f"s3://{bucket}/etcd", s3.endpoint, lab_s3.REGION), {})
        return (
            ProtectionQuestions(store, home, home / "state", (), TerminalDialog(may_ask=False))
            .settle_plan("", (), ())
            .store
        )

    monkeypatch.setenv("AWS_ACCESS_KEY_ID", s3.access_key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", s3.secret_key)
    assert settle_bucket(s3.bucket).keys["secret_key"] == s3.secret_key
    with pytest.raises(Denied, match="nothing was written: there is no bucket nosuch"):
        settle_bucket("nosuch")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(Denied, match="cannot be used") as denied:
        settle_bucket(s3.bucket)
    assert "AWS_SECRET_ACCESS_KEY" in denied.value.next


def test_failed_init_removes_only_the_secret_files_that_it_created(home: Path) -> None:
    def write_three() -> None:
        with write_secret_files() as files:
            for name, content in (("id", b"x"), ("pki/new", b"y"), ("id", b"other")):
                files.write(home / name, content)

    with pytest.raises(BadInput, match="exists with other content"):
        write_three()
    assert list_files(home) == {home / "id": b"x"}


def test_ctrl_c_after_the_inventory_is_written_keeps_its_key(home: Path) -> None:
    def write_both() -> None:
        with write_secret_files() as files:
            files.write(home / "age.key", b"secret")
            files.keep_with(home / "id", b"inventory")
            replace_inventory(home / "id", b"x", b"inventory")
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        write_both()
    assert (home / "age.key").read_bytes() == b"secret"


def test_inventory_keeps_its_mode_and_an_edit_in_the_meantime(home: Path) -> None:
    path = home / "id"
    path.chmod(0o640)
    replace_inventory(path, b"x", b"xy")
    with pytest.raises(BadInput, match="was changed while init ran"):
        replace_inventory(path, b"x", b"xz")
    assert (list_files(home), path.stat().st_mode & 0o777) == ({path: b"xy"}, 0o640)


def test_newer_backup_of_other_signer_is_named_but_not_trusted(key: AgeKey) -> None:
    older, newer = store_backup(0, SIGNING_KEY, key), store_backup(5, FOREIGN_KEY, key)
    with pytest.raises(BadInput, match=f"leaves out a NEWER backup: {newer}") as refused:
        settle(age_keys=(str(key.path),))
    assert (f"add --trust {FOREIGN}" in str(refused.value), FOREIGN in refused.value.next) == (True, False)
    plan = settle(age_keys=(str(key.path),), trust=(OLD,))
    (note,) = describe_newer_backups(plan, (SIGNING_KEY.public_key,))
    assert plan.newest
    assert (plan.newest.id, newer in note, FOREIGN_KEY.public_key in note) == (older, True, True)
    assert not list(describe_newer_backups(settle(age_keys=(str(key.path),), trust=(OLD, FOREIGN)), ()))


def test_key_file_of_second_machine_lets_third_machine_trust_both(key: AgeKey) -> None:
    store_backup(0, SIGNING_KEY, key)
    store_backup(5, FOREIGN_KEY, key)
    assert "to your safe place again" in record_signer(read_age_key(key.path, ()), FOREIGN_KEY.public_key)
    assert record_signer(read_age_key(key.path, ()), FOREIGN_KEY.public_key) == ""
    with pytest.raises(BadInput) as asked:
        settle(age_keys=(str(key.path),))
    assert f"--trust {OLD} --trust {FOREIGN}" in asked.value.next


def test_ssh_key_is_not_changed_and_signer_is_printed(home: Path) -> None:
    ssh_key = AgeKey(home / "id", (SIGNING_KEY.public_key,), "x")
    assert FOREIGN in record_signer(ssh_key, FOREIGN_KEY.public_key)
    assert ssh_key.path.read_text() == "x"


def test_missing_identity_file_is_named(home: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    Path("config").write_text(f"Host cp1\n  HostName 127.0.0.1\n  Port 1\n  IdentityFile {home}/gone.key\n")
    assert run_command_line(["init", "cp1", "--ssh-config", "config"]) == 2
    assert f"{home}/gone.key" in capsys.readouterr().err
