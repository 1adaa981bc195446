"""Every `next` is a command that can be typed; what only a person can do stands behind it, as a comment."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.repository import ROOT

PACKAGES = ("quorate", "activities", "workflows", "worker")
PROGRAMS = {
    "age-plugin-pq", "aws", "chmod", "df", "etcdctl", "etcdutl", "eval", "kill", "openssl", "pgrep", "ps", "puttygen",
    "quorate", "ssh", "ssh-add", "ssh-keygen", "sudo", "tail", "timedatectl",
}  # fmt: skip


def beginnings(value: ast.expr) -> Iterator[str]:
    """Of what is written out; a command that is put together elsewhere is tested there."""
    match value:
        case ast.Constant(value=str(text)) if text:
            yield text
        case ast.JoinedStr(values=[ast.Constant(value=str(text)), *_]):
            yield text
        case ast.IfExp():
            yield from beginnings(value.body)
            yield from beginnings(value.orelse)


@pytest.mark.parametrize("package", PACKAGES)
@pytest.mark.slow
def test_every_next_command_begins_with_a_program(package: str) -> None:
    wrong = [
        f"{path}:{node.value.lineno}: {text}"
        for path in sorted(Path(ROOT / package).rglob("*.py"))
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.keyword) and node.arg == "next"
        for text in beginnings(node.value)
        if text.split()[0] not in PROGRAMS
    ]
    assert wrong == []
