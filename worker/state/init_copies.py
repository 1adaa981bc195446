"""Read from the records of `quorate init` which files it has copied from a node."""

from pathlib import Path

from quorate.report.audit_acts import read_audit_records
from worker.state.record_names import list_record_names
from worker.state.state_files import read_json_object


def read_init_copies(operations: Path) -> dict[str, dict[str, str]]:
    """Return by cluster, and by local path, the path on the node. The last `init` of a cluster counts."""
    copies: dict[str, dict[str, str]] = {}
    for name in sorted(name for name in list_record_names(operations) if name.startswith("init-")):
        outcome = read_json_object(operations / name / "outcome.json")
        if outcome.get("outcome") == "written":
            paths = (operations / name).glob("audit/*.jsonl")
            chains = {path.name: path.read_text(errors="replace").splitlines() for path in paths}
            argvs = (list(record.get("argv") or ()) for _, record in read_audit_records(chains))
            copies[str(outcome.get("cluster"))] = {
                str(argv[2]): str(argv[1]) for argv in argvs if len(argv) == 3 and argv[0] == "copy"
            }
    return copies
