"""Set up Jinja for reports and the console. Every value is escaped, and its invisible characters are shown."""

from pathlib import Path

import jinja2
from markupsafe import Markup

from quorate.common.control_characters import show_invisible

AXIS_MACROS = Path(__file__).with_name("templates") / "axis_macros.html"


def prepare_value(value: object) -> str:
    return value if isinstance(value, Markup) else show_invisible(str(value))


def build_environment(folder: Path) -> jinja2.Environment:
    """Read all templates at once, so that an upgrade of the files does not change the daemon that runs."""
    files = (AXIS_MACROS, *folder.glob("*.html"))
    return jinja2.Environment(
        loader=jinja2.DictLoader({path.name: path.read_text("utf-8") for path in files}),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        finalize=prepare_value,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
