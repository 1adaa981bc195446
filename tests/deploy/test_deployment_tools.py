"""helm, docker-compose and actionlint accept the files of the repository, and refuse wrong values."""

from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.deployment_tools import CHART, COMPOSE_FILE, WORKFLOW, run_tool

pytestmark = pytest.mark.slow
INVENTORY = "state_dir: /var/lib/quorate/state  # {{ .Values }}\nschedule: on\n"


def write_values(folder: Path, values: dict[str, Any]) -> Path:
    (folder / "values.yaml").write_text(yaml.safe_dump(values))
    return folder / "values.yaml"


def render_chart(folder: Path, **values: Any) -> dict[str, Any]:
    """Return the chart's objects by their kind."""
    text = run_tool("helm", "template", "dr", CHART, "--values", write_values(folder, values)).stdout
    return {each["kind"]: each for each in yaml.safe_load_all(text) if each}


def test_actionlint_accepts_the_workflow() -> None:
    assert run_tool("actionlint", WORKFLOW).stdout == ""


def test_compose_accepts_its_file() -> None:
    listed = run_tool("docker-compose", "-f", COMPOSE_FILE, "config", "--services", env={"POSTGRES_PASSWORD": "any"})
    assert {"daemon", "standby", "temporal"} <= set(listed.stdout.split())


def test_compose_refuses_to_start_without_a_password() -> None:
    done = run_tool("docker-compose", "-f", COMPOSE_FILE, "config", env={"POSTGRES_PASSWORD": ""}, exit_codes=(1,))
    assert "there is no default password" in done.stderr


def test_helm_lint_accepts_the_chart(tmp_path: Path) -> None:
    values = write_values(tmp_path, {"inventory": INVENTORY})
    assert "0 chart(s) failed" in run_tool("helm", "lint", "--strict", CHART, "--values", values).stdout


def test_inventory_and_files_reach_the_secret_unchanged(tmp_path: Path) -> None:
    data = render_chart(tmp_path, inventory=INVENTORY, files={"123": "a: b\r\n\tü"})["Secret"]["data"]
    texts = {name: b64decode(value).decode() for name, value in data.items()}
    assert texts == {"quorate.yaml": INVENTORY, "123": "a: b\r\n\tü"}


@pytest.mark.parametrize(("console", "ports"), [({}, [9642]), ({"port": 9643}, [9642, 9643])])
def test_service_leads_to_the_console_only_if_asked(
    tmp_path: Path, console: dict[str, int], ports: list[int]
) -> None:
    service = render_chart(tmp_path, inventory=INVENTORY, console=console)["Service"]
    assert [each["port"] for each in service["spec"]["ports"]] == ports


def test_existing_secret_and_claim_replace_those_of_the_chart(tmp_path: Path) -> None:
    objects = render_chart(tmp_path, existingSecrets=["keys"], persistence={"existingClaim": "kept"})
    stateful_set = objects["StatefulSet"]["spec"]
    volumes = {each["name"]: each for each in stateful_set["template"]["spec"]["volumes"]}
    assert "Secret" not in objects and "volumeClaimTemplates" not in stateful_set
    assert volumes["config"]["projected"] == {"defaultMode": 0o440, "sources": [{"secret": {"name": "keys"}}]}
    assert volumes["state"]["persistentVolumeClaim"] == {"claimName": "kept"}


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({}, "Quorate needs an inventory"),
        ({"inventory": "state_dir: /srv/state"}, "state_dir: /var/lib/quorate/state"),
        ({"inventory": {"state_dir": "/var/lib/quorate/state"}}, "inventory"),
        ({"inventory": INVENTORY, "persistance": {}}, "persistance"),
        ({"inventory": INVENTORY, "files": {"pki/ca.crt": ""}}, "pki/ca.crt"),
        ({"inventory": INVENTORY, "files": {"quorate.yaml": ""}}, "quorate.yaml"),
    ],
)
def test_chart_refuses_wrong_values(tmp_path: Path, values: dict[str, Any], message: str) -> None:
    done = run_tool("helm", "template", "dr", CHART, "--values", write_values(tmp_path, values), exit_codes=(1,))
    assert message in done.stderr
