"""The dashboards in deploy/grafana, and the series that they query."""

import json
from collections.abc import Iterator
from typing import Any

from tests.support.monitoring.prometheus_rules import SERIES_NAME
from tests.support.repository import ROOT

DASHBOARDS = {path.stem: json.loads(path.read_text()) for path in (ROOT / "deploy" / "grafana").glob("*.json")}


def list_queries(board: dict[str, Any]) -> Iterator[str]:
    for panel in board["panels"]:
        yield from (target["expr"] for target in panel["targets"])


def list_queried_series(board: dict[str, Any]) -> set[str]:
    variables = (str(each["query"]) for each in board["templating"]["list"])
    return {name for text in (*list_queries(board), *variables) for name in SERIES_NAME.findall(text)}
