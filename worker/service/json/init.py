"""The JSON of `quorate init`."""

from typing import Any

from worker.service.json.values import to_json_value
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.findings import list_findings, list_notes


def init_result_json(options: InitOptions, result: InitResult, next_command: str) -> dict[str, Any]:
    name, plan = options.cluster.value, options.plan
    cluster = result.content.inventory.clusters[name]
    return {
        "config": str(options.inventory_path),
        "cluster": name,
        "cluster_file": own_file[0] if (own_file := result.content.cluster_file) else str(options.inventory_path),
        "members": [{"name": each.name, "host": each.host} for each in cluster.members],
        "copied": [str(path) for path in result.copied_paths],
        "decide": [to_json_value(each) for each in result.content.decisions],
        "findings": list(list_findings(options, result)),
        "notes": list(filter(None, (*list_notes(options, result), result.key_advice))),
        "store": plan.store.settings.url if plan else None,
        "age_key": str(plan.keys[0].path) if plan else None,
        "trust": list(cluster.trust),
        "earlier_backups": len(plan.earlier.manifests) if plan else None,
        "next": next_command,
    }
