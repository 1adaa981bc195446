"""Show which backups the retention removes, and prepare the request that removes exactly these."""

from dataclasses import dataclass, replace

from quorate.backup.retention import RetentionDecision
from quorate.runbooks.prune import (
    PruneRequest,
    StrayDirectory,
    build_prune_request,
    describe_hidden_objects,
    list_retention_findings,
)
from worker.runtime.wiring import Wiring
from worker.service.inputs import make_operation_id


@dataclass(frozen=True, slots=True)
class PrunePreview:
    """What the retention decides now. `request` removes no other backups than those that may go here."""

    request: PruneRequest
    decisions: tuple[RetentionDecision, ...]
    strays: tuple[StrayDirectory, ...]
    findings: tuple[str, ...]

    @property
    def has_removals(self) -> bool:
        return any(not each.stays for each in self.decisions) or any(not each.stays for each in self.strays)

    @property
    def has_findings(self) -> bool:
        return bool(self.findings) or any(each.alarming for each in self.strays)


def preview_prune(wiring: Wiring, cluster: str, actor: str, *, store: str = "") -> PrunePreview:
    """Read the store, and decide as a run does that a person confirms. Nothing is removed."""
    store_settings = wiring.settings.get_store(cluster, store)
    request = build_prune_request(
        wiring.settings.inventory, cluster, make_operation_id("prune"), actor, store=store_settings
    )
    request = replace(request, shown=())
    decisions, strays, hidden_keys = wiring.prune_activities.look(wiring.named_stores.at(store_settings), request)
    findings = (*list_retention_findings(decisions), *describe_hidden_objects(hidden_keys))
    removable_ids = tuple(each.manifest.id for each in decisions if not each.stays)
    return PrunePreview(replace(request, shown=removable_ids), decisions, strays, findings)
