"""The rules of deploy/prometheus: each fires for what is bad, names series that there are, and has its page."""

import re
from pathlib import Path

import pytest
import yaml
from typer.main import get_command

from tests.support.daemon_metrics import (
    OBJECTIVES_AND_WEBHOOK,
    MonitoredCluster,
    backup_manifest,
    find_missing_series,
    list_series,
)
from tests.support.etcd_processes import run_etcd
from tests.support.prometheus_rules import (
    ETCD_ALERTS,
    QUORATE_ALERTS,
    RULES_DIR,
    SERIES_NAME,
    load_alerts,
    run_promtool,
)
from tests.support.repository import ROOT
from worker.cli.app import app

PAGES = {path.stem: path.read_text() for path in (ROOT / "runbooks" / "alerts").glob("*.md")}
PARTS = ["Meaning", "Impact", "Diagnosis", "Mitigation"]


ALL = QUORATE_ALERTS | ETCD_ALERTS


class TestPages:
    def test_every_alert_has_a_page_and_vice_versa(self) -> None:
        assert set(ALL) == set(PAGES)

    @pytest.mark.parametrize("name", sorted(ALL))
    def test_alert_page_has_required_parts_and_length(self, name: str) -> None:
        heading, *lines = [line for line in PAGES[name].splitlines() if line]
        assert heading == f"# {name}"
        assert re.findall(r"^\*\*(\w+)\.\*\* ", PAGES[name], re.MULTILINE) == PARTS
        assert 3 <= len(lines) <= 8

    @pytest.fixture(scope="class")
    @classmethod
    def commands(cls) -> set[str]:
        return set(get_command(app).commands)  # type: ignore[attr-defined]

    @pytest.mark.parametrize("name", sorted(ALL))
    def test_alert_page_names_only_existing_commands_pages_and_alerts(self, name: str, commands: set[str]) -> None:
        assert set(re.findall(r"`quorate ([a-z]+(?:-[a-z]+)*)", PAGES[name])) <= commands
        assert all((ROOT / path).exists() for path in re.findall(r"`(runbooks/[a-z]+\.md)`", PAGES[name]))
        assert set(re.findall(r"\b((?:Quorate|Etcd)[A-Z]\w+)", PAGES[name])) <= set(ALL)

    def test_alert_has_page_description_and_severity(self) -> None:
        for name, rule in ALL.items():
            assert rule["annotations"]["runbook"] == f"runbooks/alerts/{name}.md"
            assert rule["annotations"]["summary"]
            assert rule["annotations"]["description"]
            assert rule["labels"]["severity"] in {"warning", "critical"}

    def test_alert_files_contain_no_local_path_or_address(self) -> None:
        for path in (*RULES_DIR.rglob("*.yaml"), *(ROOT / "runbooks" / "alerts").glob("*.md")):
            assert not re.search(r"/(work|root|home)/|https?://", path.read_text()), path


class TestSeries:
    def test_quorate_alerts_use_only_exported_series(self, tmp_path: Path) -> None:
        site = MonitoredCluster(tmp_path, OBJECTIVES_AND_WEBHOOK)
        site.keep(backup_manifest())
        exporter = site.exporter()
        exporter.look()
        exported = list_series(exporter.text)
        wanted = {name for rule in QUORATE_ALERTS.values() for name in SERIES_NAME.findall(rule["expr"])}
        assert wanted
        assert wanted - exported == set()

    @pytest.mark.server
    def test_etcd_alerts_use_only_exported_series(self, tmp_path: Path) -> None:
        wanted = {name for rule in ETCD_ALERTS.values() for name in SERIES_NAME.findall(rule["expr"])}
        with run_etcd("3.6", tmp_path, ("a", "b", "c")) as cluster:
            assert (
                find_missing_series(wanted, [f"{member.target.url}/metrics" for member in cluster.members]) == set()
            )
        assert wanted


@pytest.mark.parametrize("name", ["quorate", "etcd"])
class TestRules:
    def test_every_alert_has_a_promtool_test(self, name: str) -> None:
        tried = yaml.safe_load((RULES_DIR / "tests" / f"{name}.yaml").read_text())["tests"]
        assert [each["name"] for each in tried] == list(load_alerts(name))
        for each in tried:
            assert f'alertname="{each["name"]}"' in str(each["promql_expr_test"][-1]["exp_samples"])

    @pytest.mark.server
    def test_alert_rules_pass_promtool_tests(self, name: str) -> None:
        for words in (("check", "rules", f"{name}.yaml"), ("test", "rules", f"tests/{name}.yaml")):
            done = run_promtool(*words, folder=RULES_DIR)
            assert done.returncode == 0, done.stdout + done.stderr

    @pytest.mark.server
    @pytest.mark.long
    def test_promtool_tests_detect_alert_that_never_fires(self, name: str, tmp_path: Path) -> None:
        (tmp_path / "tests").mkdir()
        text = (RULES_DIR / "tests" / f"{name}.yaml").read_text()
        (tmp_path / "tests" / f"{name}.yaml").write_text(text)
        mute = yaml.safe_load((RULES_DIR / f"{name}.yaml").read_text())
        for rule in mute["groups"][0]["rules"]:
            rule["expr"] = "vector(1) > 2"
        (tmp_path / f"{name}.yaml").write_text(yaml.safe_dump(mute))
        done = run_promtool("test", "rules", f"tests/{name}.yaml", folder=tmp_path)
        assert done.returncode != 0
        said = done.stdout + done.stderr
        assert [each for each in load_alerts(name) if f'alertname="{each}"' not in said] == []
