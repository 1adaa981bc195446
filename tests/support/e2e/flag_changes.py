"""Fill a quota with live data, and follow Quorate's advice out of it."""

import json
import os
import shlex
from collections.abc import Callable
from typing import Any

import pytest

from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.local.local_secrets import LocalSecrets
from quorate.common.errors import QuorateError
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.replaced_member import etcd_target, hash_all_members, read_status

QUOTA_MIB = 64


def follow_next(quorate: QuorateCli, line: str) -> dict[str, Any]:
    words = shlex.split(line, comments=True)
    words = words[words.index(quorate.cluster) - 1 :]
    return json.loads(quorate.run(*words, "--confirm", quorate.cluster, "-o", "json").stdout)


def find_nospace_advice(quorate: QuorateCli) -> str:
    findings = quorate.json("inspect", quorate.cluster, exit_code=3)["findings"]
    return next(each["next"] for each in findings if each["id"] == "nospace")


def fill_and_follow_advice(quorate: QuorateCli, before_advice: Callable[[], object] = lambda: None) -> dict[str, Any]:
    """Return the result of `set-flags`, after which every member takes writes and has all keys."""
    made, written, raising = quorate.lab, [], f"set-flags {quorate.cluster} quota-backend-bytes=128MiB"
    for turn in range(5):  # a defragmentation packs the pages, which makes room for some more keys
        with GrpcEtcds(LocalSecrets({})).at(etcd_target(made, made.nodes[0])) as etcd:
            revisions = (etcd.put(f"/live/{turn}/{each}", os.urandom(1 << 17)) for each in range(16 * QUOTA_MIB))
            with pytest.raises(QuorateError, match="database space exceeded"):
                written.extend(revisions)
        before_advice()
        if raising in (advice := find_nospace_advice(quorate)):
            break
        result = follow_next(quorate, advice)
        if result["outcome"] != "maintained":
            advice = result["next"] or str(result)
            assert made.kubeconfig or raising in find_nospace_advice(quorate)  # the leases of Kubernetes go on ending
            break
    assert raising in advice
    result = follow_next(quorate, advice)
    assert (result["outcome"], result["worse"]) == ("configured", []), result["error"]
    for node in made.nodes:
        status = read_status(made, node)
        assert (status.alarms, status.quota_bytes) == ((), 128 << 20)
        with GrpcEtcds(LocalSecrets({})).at(etcd_target(made, node)) as etcd:
            etcd.put("/after", b"x")
            assert etcd.count("/live/") >= len(written)
    assert len(hash_all_members(made)) == 1
    return result
