"""`quorate undelete` rejects bad input before it reads a backup or asks a cluster."""

from pathlib import Path

import pytest

from tests.support.in_process_cli import Capture, InProcessCli


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("", "either --namespace NAME or --cluster-scoped"),
        ("--namespace shop --cluster-scoped", "either --namespace NAME or --cluster-scoped"),
        ("--namespace shop --at latest --revision 7", "either --at or --revision"),
        ("--namespace ../secrets", "is not the name of a namespace"),
        ("--namespace shop secret/a/b", "names no object"),
        ("--cluster-scoped", "needs the objects to bring back"),
        ("--namespace shop", "names no API server"),
    ],
)
def test_bad_input_is_explained_and_starts_nothing(tmp_path: Path, capsys: Capture, words: str, message: str) -> None:
    cli = InProcessCli(tmp_path, capsys)
    code, output = cli.json("undelete", "demo", *words.split(), "--dry-run")
    assert (code, output["created"]) == (2, None)
    assert message in output["error"]["message"]
    assert not (cli.root / "state" / "operations").exists()
