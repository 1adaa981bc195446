"""`quorate fetch-etcd`: get the restore tool of a cluster from etcd's release."""

import typer

from quorate.common.advice import advise
from worker.cli.common.context import get_cli_context
from worker.cli.common.follow import replace_inspection
from worker.cli.common.options import ActorOption, ClusterName, EtcdChecksumOption, EtcdReleaseOption, OutputOption
from worker.cli.common.output import OutputForm, print_warning
from worker.cli.views.terminal import format_next, join_lines
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor
lazy from quorate.etcd.published_release import ReleaseSource
lazy from worker.service.setup.etcd_fetch import FetchedRelease, fetch_release


def fetch_etcd(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    etcd_release: EtcdReleaseOption = "",
    etcd_sha256: EtcdChecksumOption = None,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Download etcd's release, and store its restore tool and etcd.

    Quorate takes the release for the version and the architecture of the nodes, and compares it with the published
    checksum. Nothing stays on the nodes.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(FetchedRelease) as answer:
        source, actor = ReleaseSource(etcd_release, tuple(etcd_sha256 or ())), get_actor(actor_option)
        fetch_release(cli.build_wiring(), cluster, source, actor=actor, answer=answer, report=print_warning)
    fetched = (f"fetched  {each['source']}, SHA-256 {each['sha256']}" for each in answer.archives)
    cli.print_answer(answer, lambda: join_lines((*fetched, *(f"finding  {each}" for each in answer.findings))))
    cli.show_text(lambda: format_next(cli.format_advice(replace_inspection(cli, advise("inspect", cluster)))))
    return FINDINGS if answer.findings else 0
