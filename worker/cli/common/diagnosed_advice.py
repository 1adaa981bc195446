"""After an operation or its refusal, run the diagnosis for the person, so that `next:` is the command that mends."""

import asyncio
from contextlib import suppress

from quorate.advice import Advice, advise
from quorate.errors import QuorateError
from worker.cli.common.context import CliContext


def replace_inspection(cli: CliContext, advice: Advice) -> Advice:
    """Replace `quorate inspect CLUSTER` by the command that the diagnosis advises. Other advice stays."""
    if advice.command != advise("inspect").command or len(advice.arguments) != 1:
        return advice
    from worker.service.doctor.diagnosis import diagnose_clusters
    from worker.service.health.next_command import advise_repair

    with suppress(QuorateError):
        diagnosed = advise_repair(asyncio.run(diagnose_clusters(cli.build_wiring(), advice.arguments)))
        if diagnosed and diagnosed.format_command() != cli.rebuild_command().format_command():
            return diagnosed
    return advice
