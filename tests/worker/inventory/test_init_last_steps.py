"""What `quorate init` adds after the inventory: the webhook, and the lines that keep its keys out of git."""

import subprocess
from pathlib import Path

import pytest

from quorate.common.errors import BadInput
from quorate.inventory.parser import parse_inventory
from tests.support.cluster.demo_cluster import INVENTORY
from worker.service.setup.findings import add_to_git_ignore
from worker.service.setup.webhook import add_webhook, parse_webhook


@pytest.mark.parametrize(
    ("answer", "form"),
    [("https://hooks.slack.com/services/T/B/x", "slack"), ("http://127.0.0.1:9/x", "json"), ("a1" * 16, "pagerduty")],
)
def test_webhook_is_named_by_a_private_file(tmp_path: Path, answer: str, form: str) -> None:
    path = tmp_path / "quorate.yaml"
    path.write_text(INVENTORY.format(state="/state", store="/store"))
    parsed_form, secret = parse_webhook(answer)
    add_webhook(path, path.read_bytes(), tmp_path / "pki", form=parsed_form, secret=secret)
    (webhook,) = parse_inventory(path.read_text(), path.name).notify.webhooks
    file = Path((webhook.url or webhook.key or "").removeprefix("file:"))
    assert (webhook.form, file.read_text(), file.stat().st_mode & 0o777) == (form, f"{answer}\n", 0o600)
    assert answer not in path.read_text()


@pytest.mark.parametrize("answer", ["yes", "ftp://host/secret", "https://", "https://[secret", "https://a secret"])
def test_answer_that_is_no_webhook_is_refused(answer: str) -> None:
    with pytest.raises(BadInput, match="expected a URL"):
        parse_webhook(answer)


def test_git_adds_the_inventory_and_no_key(tmp_path: Path) -> None:
    folder = tmp_path / "site"
    for name in ("quorate.yaml", "prod [1]-age.key", "pki/client.key"):
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).touch()
    private = (folder / "prod [1]-age.key", folder / "pki", Path("/var/lib/quorate"))
    add_to_git_ignore(folder, private)
    assert not (folder / ".gitignore").exists()
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    add_to_git_ignore(folder, private)
    add_to_git_ignore(folder, private)
    added = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], cwd=tmp_path, text=True)
    assert added.split() == ["site/.gitignore", "site/quorate.yaml"]
    assert len((folder / ".gitignore").read_text().splitlines()) == 2
