"""A request has the options of its runbook in the code, and the flat fields of all runbooks on the wire."""

import base64
import gzip
import json
from dataclasses import fields
from pathlib import Path
from typing import Any

import pytest
from temporalio.api.common.v1 import Payload
from temporalio.contrib.pydantic import pydantic_data_converter

from quorate.admission.scheduled_runs import build_due_maintenance
from quorate.drill.authorization import build_drill_request
from quorate.engine.operation import OperationRequest, RequestPayload, build_operation_request
from quorate.engine.options import (
    NO_OPTIONS,
    CertificateOptions,
    FlagOptions,
    LayOptions,
    MemberOptions,
    MembershipOptions,
    ReplacementOptions,
    RestoreOptions,
    RevertOptions,
    TidyOptions,
    UndeleteOptions,
    UpgradeOptions,
    UpgradeTarget,
    get_options_type,
)
from quorate.engine.undeletion import Reversion, RevertItem, UndeleteChoice
from quorate.inventory.machines import Authority
from quorate.runbooks.table import get_runbook, list_runbooks
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.released.sample_files import RELEASED
from tests.support.repository import ROOT
from worker.runtime.temporal_connection import DATA_CONVERTER
from worker.scenarios import find_scenario
from workflows.admission import get_wire_name

CONVERTER = pydantic_data_converter.payload_converter
RUNBOOKS = [each.name for each in list_runbooks() if each.changes_nodes]
WIRE_FIELDS = (
    "operation cluster settings store snapshot actor overrides reason approved from_member adopted powered_off "
    "without shown incident from_kept older_than_s member backup confirmed remove only_remove upgrade authority "
    "timeout_s undelete moment revert"
    " endpoint with_old_token flags may_scan allows_sudo_log"
)
EXAMPLES = (
    NO_OPTIONS,
    RestoreOptions("demo/1", "a", "restore-0", ("b=unplugged",), ("c",)),
    LayOptions("a", "demo/1"),
    ReplacementOptions("a", "latest"),
    MemberOptions("a"),
    MembershipOptions(("c",), only_remove=True),
    UpgradeOptions(UpgradeTarget("3.6.14", "/release", soak_s=60.0)),
    CertificateOptions(Authority(cert="file:/ca.crt", key="file:/ca.key")),
    FlagOptions((("log-level", "warn"),)),
    TidyOptions(3600.0),
    UndeleteOptions(UndeleteChoice("shop", ("deployment/web",), "demo/1")),
    RevertOptions(Reversion("", "/app/", 9, (RevertItem("/app/a", 7, ("value",)),))),
)


def encode(value: object) -> bytes:
    return CONVERTER.to_payload(value).data


def decode(data: bytes, kind: type) -> Any:
    return CONVERTER.from_payload(Payload(metadata={"encoding": b"json/plain"}, data=data), kind)


def read_recorded_request(path: Path) -> bytes:
    started = json.loads(gzip.decompress(path.read_bytes()))["events"][0]["workflowExecutionStartedEventAttributes"]
    return base64.b64decode(started["input"]["payloads"][0]["data"])


@pytest.mark.parametrize("runbook", RUNBOOKS)
def test_options_travel_in_the_flat_fields_of_their_names(runbook: str) -> None:
    options = next(each for each in EXAMPLES if type(each) is get_options_type(get_runbook(runbook)))
    request = build_operation_request(build_inventory(), "demo", options, operation=f"{runbook}-1", actor="ann")
    values = {each.name: getattr(options, each.name) for each in fields(options)}
    flat = RequestPayload(request.operation, "demo", request.settings, request.store, "ann", **values)
    assert encode(request) == encode(flat)
    assert " ".join(json.loads(encode(request))) == WIRE_FIELDS
    assert decode(encode(request), OperationRequest) == request


@pytest.mark.parametrize("runbook", RUNBOOKS)
def test_recorded_request_loses_nothing_when_it_is_decoded(runbook: str) -> None:
    paths = sorted(RELEASED.glob(f"*/histories/{runbook}/*.json.gz"))
    paths = paths or sorted((ROOT / "tests" / "histories" / runbook).glob("*.json.gz"))  # not released yet
    assert paths
    for data in map(read_recorded_request, paths):
        assert encode(decode(data, OperationRequest)) == encode(decode(data, RequestPayload))


def test_requests_without_an_id_keep_their_options_inside_other_payloads() -> None:
    inventory = build_inventory()
    scenario = find_scenario("quorum-loss")
    drill = build_drill_request(inventory, "demo", scenario, "drill-1", "ann", "demo", "ann")
    assert json.loads(encode(drill))["restore"]["snapshot"] == "latest"
    assert decode(encode(drill), type(drill)).restore == drill.restore
    due = build_due_maintenance(inventory, "demo", "1")
    assert " ".join(json.loads(encode(due))["request"]) == WIRE_FIELDS
    assert decode(encode(due), type(due)) == due


def test_daemon_is_told_the_type_name_that_earlier_versions_know() -> None:
    assert get_wire_name(OperationRequest) == "RestoreRequest"


def test_request_with_very_many_names_fits_into_a_payload() -> None:
    choice = UndeleteChoice("shop", tuple(f"configmap/settings-{number}" for number in range(100_000)))
    payloads = DATA_CONVERTER.payload_converter.to_payloads([choice])
    assert payloads[0].ByteSize() < 2 << 20 < len(encode(choice))
    assert DATA_CONVERTER.payload_converter.from_payloads(payloads, [UndeleteChoice]) == [choice]
