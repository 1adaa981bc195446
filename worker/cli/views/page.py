"""List the names that `quorate page` accepts."""

from textwrap import fill

from worker.service.page_index import PageIndex

FOLDER_TITLES = {
    "": "Runbooks",
    "variants": "Special cases of a restore",
    "guides": "Guides",
    "steps": "What Quorate does, step by step",
    "alerts": "Alerts",
}
SECTION_TITLES = {
    "findings": "Findings and advice of `quorate` and `quorate inspect`",
    "gates": "Gates: why a plan is refused",
    "errors": "Errors: why an operation stops",
    "checks": "Checks of `quorate doctor`",
}
LIST_COLUMNS = 80


def render_names(index: PageIndex) -> str:
    """List the names in groups. A page that only collects sections follows the ids of these sections."""

    def list_folder(folder: str) -> list[str]:
        return sorted(name for name, each in index.folders.items() if each == folder)

    groups = {title: list_folder(folder) for folder, title in FOLDER_TITLES.items()}
    groups |= {title: [*sorted(index.sections[kind]), *list_folder(kind)] for kind, title in SECTION_TITLES.items()}
    parts = [
        f"{title}\n"
        + fill("  ".join(names), LIST_COLUMNS, initial_indent="  ", subsequent_indent="  ", break_on_hyphens=False)
        for title, names in groups.items()
    ]
    return "\n\n".join([*parts, "Print one with `quorate page NAME`."])
