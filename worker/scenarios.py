"""Find and read drill scenarios: those that Quorate includes, and the files of its users."""

from pathlib import Path

from activities.path_checks import is_directory
from activities.user_files import read_user_file
from quorate.advice import advise
from quorate.errors import BadInput
from quorate.scenario.fields import Scenario, parse_scenario
from quorate.text.encoding import decode_file_text

SCENARIO_SUFFIX = ".yaml"


def list_shipped_scenarios() -> dict[str, Path]:
    """List the included scenarios by name, either beside the sources or in the installed package."""
    package = Path(__file__).parent
    for root in (package / "pages" / "drills", package.parent / "runbooks" / "drills"):
        if is_directory(root):
            return {path.stem: path for path in sorted(root.glob(f"*{SCENARIO_SUFFIX}"))}
    raise BadInput("the scenarios are not installed with this Quorate; use the path of a scenario file")


def read_scenario(path: Path) -> Scenario:
    """Read a scenario. BadInput lists every mistake with its line."""
    try:
        data = read_user_file(path)
    except OSError as error:
        raise BadInput(f"{path} cannot be read: {error.strerror}") from error
    return parse_scenario(decode_file_text(data, str(path)), str(path))


def find_scenario(name: str) -> Scenario:
    """Find a scenario by its name, or by the path of its file."""
    if name.lower().endswith((SCENARIO_SUFFIX, ".yml", ".json")) or "/" in name:
        return read_scenario(Path(name))
    paths = list_shipped_scenarios()
    if name not in paths:
        raise BadInput(
            f"there is no scenario {name!r}; known: {', '.join(paths)}, or the path of a file",
            next=advise("drill ls"),
        )
    return read_scenario(paths[name])
