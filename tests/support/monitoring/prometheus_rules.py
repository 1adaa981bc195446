"""The alert rules in deploy/prometheus, and promtool."""

import re
import subprocess
from pathlib import Path
from typing import Any

import yaml

from deploy.lab.prometheus import make_prometheus
from tests.support.repository import ROOT

RULES_DIR = ROOT / "deploy" / "prometheus"


SERIES_NAME = re.compile(r"\b(?:quorate|etcd|process)_[a-z_]+")


def load_alerts(name: str) -> dict[str, dict[str, Any]]:
    groups = yaml.safe_load((RULES_DIR / f"{name}.yaml").read_text())["groups"]
    return {rule["alert"]: rule for group in groups for rule in group["rules"]}


QUORATE_ALERTS, ETCD_ALERTS = load_alerts("quorate"), load_alerts("etcd")


def run_promtool(*words: str, folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [make_prometheus(print) / "promtool", *words],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )
