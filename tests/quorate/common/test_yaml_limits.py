"""A file beyond the stated limits is refused before it is unfolded."""

from pathlib import Path

import pytest
import yaml

from activities.user_files import FILE_BYTES_MAX
from quorate.common.errors import BadInput
from quorate.common.yaml_reader import DEPTH_MAX, YamlError, read_yaml
from worker.inventory_file import load_settings
from worker.scenarios import read_scenario


def format_alias_levels(first: str, levels: int, copies: int) -> str:
    lines = (f"a{level}: &a{level} [{', '.join([f'*a{level - 1}'] * copies)}]" for level in range(1, levels + 1))
    return "\n".join((f"a0: &a0 {first}", *lines))


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("[" * (DEPTH_MAX + 1) + "]" * (DEPTH_MAX + 1), "nested more than 64 levels"),
        ("a: " + "[" * 100_000 + "]" * 100_000, "nested more than 64 levels"),
        ("- " * 2000 + "a", "nested more than 64 levels"),
        (format_alias_levels("x", 2000, 1), "nested more than 64 levels"),
        (format_alias_levels("x", 9, 9), "more than 2,000,000 values"),
        (format_alias_levels("x" * 100_000, 3, 10), "more than 64 MiB"),
        ("a: &a [*a]", "refers to no complete value"),
        ("a: &a {<<: *a}", "refers to no complete value"),
    ],
    ids=range(8),
)
def test_yaml_beyond_a_limit_is_refused(text: str, problem: str) -> None:
    with pytest.raises(YamlError, match=problem):
        read_yaml(text)


def test_yaml_within_the_limits_is_read() -> None:
    assert str(read_yaml("[" * DEPTH_MAX + "]" * DEPTH_MAX).data) == "[" * DEPTH_MAX + "]" * DEPTH_MAX
    document = read_yaml(format_alias_levels("x", 6, 9))
    assert document.find_spelling(("a6", 8, 8, 8, 8, 8, 8)) == "x"


@pytest.mark.parametrize("read", [load_settings, read_scenario])
def test_file_beyond_the_size_limit_is_refused(tmp_path: Path, read) -> None:
    path = tmp_path / "huge.yaml"
    with path.open("wb") as file:
        file.truncate(FILE_BYTES_MAX + 1)
    with pytest.raises(BadInput, match="huge.yaml.*larger than the limit of 64 MiB"):
        read(path)


@pytest.mark.parametrize(
    "text",
    [
        "a: &a {x: 1, y: 1}\nb: &b {x: 2, z: 2}\nc: {y: 3, <<: [*a, *b]}",
        "a: &a {x: 1}\nb: {!!merge <<: *a}\nc: {'<<': *a}",
        "&key a: [on, 'on', !!str on, ~, '', 1.5, !!int '7']\nb: {*key : *key}",
    ],
)
def test_values_are_those_that_pyyaml_builds(text: str) -> None:
    assert read_yaml(text).data == yaml.safe_load(text)


@pytest.mark.parametrize("line", ["b: &a 2", "<<: *a", "!!merge b: 2", "b: !!int {}", "b: !secret x"])
def test_misused_anchor_or_tag_is_refused_at_its_line(line: str) -> None:
    with pytest.raises(YamlError) as caught:
        read_yaml(f"a: &a 1\n{line}")
    assert caught.value.line == 2
