"""The step in which a fault of machines strikes an operation. `make robustness` has the same case for a seed."""

import json
from dataclasses import replace
from typing import TYPE_CHECKING

from tests.tools.robustness.machine_cases import draw_machine_case
from tests.tools.robustness.machine_run import run_machine_case
from tests.tools.year import administrator

if TYPE_CHECKING:
    from tests.tools.year.site import Site

RECOVERY_S = 900


def meet_machine_fault(site: Site, seed: str) -> None:
    """Run the case. Every source that it may restore is newer than the step's own writes, so those have to stay."""
    case = draw_machine_case(int(seed))
    run = run_machine_case(
        site.lab, site.product, case, site.expected.data.keys, gates=site.list_events_gates(), recovery_s=RECOVERY_S
    )
    site.note = f"{case.description}{'' if run.has_struck else ' (it did not strike)'}; {run.count}"
    site.expected_warnings = ("log-gap",)
    site.flaws += (*run.flaws, *run.details)
    site.expected = replace(site.expected, new_cluster=run.is_new_cluster)
    for result in run.results:
        if result.get("outcome") == "restored":
            administrator.follow_restore(site.lab, json.dumps({**result, "steps": None}))
