"""The tables of the fields of a scenario."""

from docs.tools.tables.fields import build_model_tables
from docs.tools.tables.markdown import REFERENCE
from quorate.drill.scenario import ScenarioFile

PAGE = REFERENCE / "scenarios.md"


def build_scenario_tables() -> dict[str, str]:
    return build_model_tables(ScenarioFile, PAGE)
