"""Find and read drill scenarios: those that Quorate includes, and the files of its users."""

from pathlib import Path

from activities.path_checks import is_directory
from activities.user_files import read_user_file
from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.common.input_files import decode_file_text
from quorate.drill.scenario import Scenario, parse_scenario
from quorate.inventory.drill_policy import NO_DRILLS, Drills

SCENARIO_SUFFIX = ".yaml"


def list_shipped_scenarios() -> dict[str, Path]:
    """List the included scenarios by name, either beside the sources or in the installed package."""
    package = Path(__file__).parent
    for root in (package / "pages" / "drills", package.parent / "runbooks" / "drills"):
        if is_directory(root):
            return {path.stem: path for path in sorted(root.glob(f"*{SCENARIO_SUFFIX}"))}
    raise BadInput("the scenarios are not installed with this Quorate; use the path of a scenario file")


def list_named_scenarios(drills: Drills | None) -> dict[str, Path]:
    """List the files of the inventory and the included scenarios by name. An included one keeps its name."""
    own = {name: Path(each.file) for name, each in (drills or NO_DRILLS).scenarios.items() if each.file}
    return own | list_shipped_scenarios()


def read_scenario(path: Path) -> Scenario:
    """Read a scenario. BadInput lists every mistake with its line."""
    try:
        data = read_user_file(path)
    except OSError as error:
        raise BadInput(f"{path} cannot be read: {error.strerror}") from error
    return parse_scenario(decode_file_text(data, str(path)), str(path))


def find_scenario(name: str, drills: Drills | None = None) -> Scenario:
    """Find a scenario by its name, also in a cluster's `drills`, or by the path of its file."""
    file, paths = (drills or NO_DRILLS).get_policy(name).file, list_named_scenarios(drills)
    is_path = name not in paths and (name.lower().endswith((SCENARIO_SUFFIX, ".yml", ".json")) or "/" in name)
    if not (is_path or name in paths):
        raise BadInput(
            f"there is no scenario {name!r}; known: {', '.join(sorted(paths))}, or the path of a file",
            next=advise("drill ls"),
        )
    scenario = read_scenario(Path(name) if is_path else Path(file or paths[name]))
    if not is_path and scenario.scenario != name:
        raise BadInput(f"{file} has the scenario {scenario.scenario}, but the inventory calls it {name}")
    require_own_name(scenario, drills)
    return scenario


def require_own_name(scenario: Scenario, drills: Drills | None) -> None:
    """Refuse a scenario with the name of a different one: its record would count as a run of that one."""
    path = list_named_scenarios(drills).get(scenario.scenario)
    if path and read_scenario(path).dump_fields() != scenario.dump_fields():
        is_shipped = scenario.scenario in list_shipped_scenarios()
        owner = "a scenario that comes with Quorate" if is_shipped else str(path)
        raise BadInput(f"the name {scenario.scenario} is reserved for {owner}; write another name after `scenario:`")
