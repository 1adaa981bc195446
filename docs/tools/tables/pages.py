"""The pages that have generated tables."""

from pathlib import Path

from docs.tools.tables import (
    commands,
    exit_codes,
    fields,
    figures,
    folders,
    input_limits,
    json_fields,
    metrics,
    scenarios,
    steps,
    store_costs,
)
from docs.tools.tables.markdown import replace_blocks

TABLES_BY_PAGE = {
    commands.PAGE: commands.build_command_tables,
    fields.PAGE: fields.build_field_tables,
    json_fields.PAGE: json_fields.build_json_tables,
    folders.PAGE: folders.build_folder_tables,
    metrics.PAGE: metrics.build_metric_tables,
    exit_codes.PAGE: exit_codes.build_exit_code_tables,
    input_limits.PAGE: input_limits.build_limit_tables,
    scenarios.PAGE: scenarios.build_scenario_tables,
    store_costs.PAGE: store_costs.build_cost_tables,
    **steps.TABLES_BY_PAGE,
    **figures.TABLES_BY_PAGE,
}


def render_page(page: Path) -> str:
    """Return the text of a page with the tables of the present code."""
    try:
        return replace_blocks(page.read_text(), TABLES_BY_PAGE[page]())
    except ValueError as error:
        raise ValueError(f"{page.name}: {error}") from None
