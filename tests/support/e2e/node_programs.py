"""Programs of a node that are slow or gone."""

from collections.abc import Iterator
from contextlib import contextmanager

from deploy.lab.lab import Lab, Node, node_exec
from deploy.lab.wreck import run_checked
from tests.support.e2e.quorate_cli import QuorateCli

ETCD_PATH, TOOL_PATH = "/usr/local/bin/etcd", "/usr/local/bin/etcdutl"


SLOW_TOOL = f"""#!/bin/sh
case "$2" in restore) while [ -e /run/slow ]; do sleep 0.05; done;; esac
exec {TOOL_PATH}.real "$@"
"""


@contextmanager
def slow_restore_tool(product: QuorateCli, node: Node) -> Iterator[None]:
    """The node's restore tool does not begin before the block is left."""
    run_checked(
        product.lab,
        node,
        "sh",
        "-c",
        f"touch /run/slow; mv {TOOL_PATH} {TOOL_PATH}.real; echo '{SLOW_TOOL}' > {TOOL_PATH}; chmod 755 {TOOL_PATH}",
    )
    try:
        yield
    finally:
        run_checked(product.lab, node, "rm", "/run/slow")


@contextmanager
def without_etcd_program(product: QuorateCli, node: Node) -> Iterator[None]:
    """The program is gone from the node; the member that runs does not notice, the next start does."""
    run_checked(product.lab, node, "mv", ETCD_PATH, f"{ETCD_PATH}.away")
    try:
        yield
    finally:
        run_checked(product.lab, node, "mv", f"{ETCD_PATH}.away", ETCD_PATH)


STAGED_MARK = "/run/staged"
PAUSING_TOOL = f"""#!/bin/sh
[ "$2" = restore ] || exec {TOOL_PATH}.real "$@"
{TOOL_PATH}.real "$@" || exit
touch {STAGED_MARK}; while [ -e {STAGED_MARK} ]; do sleep 0.1; done
"""


@contextmanager
def pause_staging(lab: Lab, node: str) -> Iterator[None]:
    """Staging waits at the node once it has written the data, until the block is left."""
    wrap = f'mv {TOOL_PATH} {TOOL_PATH}.real && printf %s "$0" >{TOOL_PATH} && chmod 755 {TOOL_PATH}'
    assert node_exec(lab, node, ["sh", "-c", wrap, PAUSING_TOOL]) == (0, "")
    try:
        yield
    finally:
        node_exec(lab, node, ["sh", "-c", f"mv {TOOL_PATH}.real {TOOL_PATH}; rm -f {STAGED_MARK}"])
