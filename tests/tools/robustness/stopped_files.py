"""Notes the checksums of a member's files whenever its etcd has ended, so that a later write to them shows.

The survivor writes to its files until the restore stops it, so no earlier checksum would do. All of this is under
/run: after a boot, it is unknown whether the files have changed.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from docker.errors import APIError

from deploy.lab.node_access import node_exec, run_checked
from tests.tools.robustness.readings import LIVE

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, Node

FOLDER, DROP_IN = "/run/lab-sums", "/run/systemd/system/etcd.service.d/lab-sums.conf"
SUMS = "find . -type f -exec cksum {} + | sort"
NOTE = f"cd {LIVE} && {SUMS} > {FOLDER}/part && mv {FOLDER}/part {FOLDER}/$(stat -c %i .)"
# After a short grace, a restore kills all processes of etcd's unit, also a hook. So there are two, and one survives.
HOOKS = 2 * f"ExecStopPost=-+/bin/sh {FOLDER}/note\\n"
WATCH = f"""
rm -rf {FOLDER}; mkdir -p {FOLDER} $(dirname {DROP_IN}); printf %s "$1" > {FOLDER}/note
printf '[Service]\\n{HOOKS}' > {DROP_IN}; systemctl daemon-reload
"""
# This is a part of the look at a node.
COMPARE = f"""
[ ! -d {FOLDER} ] || echo watched
[ ! -d {FOLDER} ] || for p in {LIVE}.before-*/; do
    (cd "$p" && [ "$({SUMS})" = "$(cat {FOLDER}/$(stat -c %i .))" ] && echo "unchanged ${{p%/}}") 2>/dev/null
done
"""


def watch_files(lab: Lab, node: Node) -> None:
    run_checked(lab, node, "sh", "-ec", WATCH, "watch", NOTE)


def forget_files(lab: Lab, node: Node) -> None:
    with suppress(APIError):  # a node that is off has forgotten them
        node_exec(
            lab, node, ["sh", "-c", f"[ ! -d {FOLDER} ] || {{ rm -r {FOLDER} {DROP_IN}; systemctl daemon-reload; }}"]
        )
