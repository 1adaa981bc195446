"""The rules of deploy/prometheus: each fires for what is bad, uses series that exist, and has its page."""

import re
from pathlib import Path

import pytest
import yaml

from tests.support.etcd.etcd_processes import run_etcd
from tests.support.monitoring.daemon_metrics import (
    OBJECTIVES_AND_WEBHOOK,
    MonitoredCluster,
    backup_manifest,
    find_missing_series,
    list_series,
)
from tests.support.monitoring.prometheus_rules import (
    ETCD_ALERTS,
    QUORATE_ALERTS,
    RULES_DIR,
    SERIES_NAME,
    load_alerts,
    run_promtool,
)
from tests.support.repository import ROOT

PAGES = {path.stem: path.read_text() for path in (ROOT / "runbooks" / "alerts").glob("*.md")}
FORM = re.compile(
    r"# \w+\n\n\*\*When\.\*\* .+\n\n\*\*Urgency\.\*\* .+\n\n"
    r"## Check\n\n```sh\n(.+\n){1,4}```\n\n"
    r"## What to do\n\n((?!## When).*\n)+"
    r"(## When the alert ends\n\n.+\n)?"  # only if that is more than the end of its condition
)
ALL = QUORATE_ALERTS | ETCD_ALERTS

every_alert = pytest.mark.parametrize("name", sorted(ALL))


def format_delay(duration: str) -> str:
    """Write the `for` of a rule as the pages do."""
    number, unit = int(duration[:-1]), {"m": "minute", "h": "hour"}[duration[-1]]
    return f"{number} {unit}{'s' * (number > 1)}" if number else "at once"


class TestPages:
    def test_every_alert_has_a_page_and_vice_versa(self) -> None:
        assert set(ALL) == set(PAGES)

    @every_alert
    def test_alert_page_has_condition_urgency_commands_and_actions(self, name: str) -> None:
        assert FORM.fullmatch(PAGES[name])
        assert PAGES[name].startswith(f"# {name}\n")
        assert len(PAGES[name].splitlines()) <= 40

    @every_alert
    def test_alert_page_states_delay_and_severity_of_its_rule(self, name: str) -> None:
        _, when, urgency, *_ = PAGES[name].split("\n\n")
        assert re.search(rf"\b{format_delay(ALL[name]['for'])}\b", when)
        assert urgency.startswith(f"**Urgency.** {ALL[name]['labels']['severity'].capitalize()}.")

    @every_alert
    def test_alert_page_names_only_existing_alerts(self, name: str) -> None:
        assert set(re.findall(r"\b((?:Quorate|Etcd)[A-Z]\w+)", PAGES[name])) <= set(ALL)

    def test_reference_lists_every_alert_with_severity_and_delay(self) -> None:
        rows = re.findall(
            r"^\| \[(\w+)\]\(\.\./\.\./runbooks/alerts/\1\.md\) \| (\w+) \| (.+?) \|",
            (ROOT / "docs/reference/notifications.md").read_text(),
            re.MULTILINE,
        )
        assert sorted(rows) == sorted(
            (name, rule["labels"]["severity"], format_delay(rule["for"])) for name, rule in ALL.items()
        )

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
        site = MonitoredCluster(tmp_path, OBJECTIVES_AND_WEBHOOK, has_change_log=True)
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
    @pytest.mark.parametrize("value", [-60, 3])
    def test_summaries_and_descriptions_can_be_filled_in(self, name: str, value: int, tmp_path: Path) -> None:
        """Prometheus puts the error of a template into the text. promtool prints the texts that it did not expect."""
        alerts = load_alerts(name)
        rules = [{**rule, "expr": f"vector({value})", "for": "0m"} for rule in alerts.values()]
        (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": name, "rules": rules}]}))
        cases = [{"eval_time": "1m", "alertname": each, "exp_alerts": []} for each in alerts]
        tests = {"rule_files": ["rules.yaml"], "tests": [{"interval": "1m", "alert_rule_test": cases}]}
        (tmp_path / "tests.yaml").write_text(yaml.safe_dump(tests))
        done = run_promtool("test", "rules", "tests.yaml", folder=tmp_path)
        output = done.stdout + done.stderr
        assert output.count("description=") == len(alerts), output
        assert re.findall(r".*(?:error expanding|%!|\{\{).*", output) == []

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
