"""The options of `quorate rotate-certificates`."""

from pathlib import Path

import pytest

from quorate.common.errors import BadInput
from quorate.engine.operation import apply_authority
from tests.support.daemon.request_changes import change_request
from tests.support.operations_on_fakes import OperationsOnFakes
from worker.service.operations.requests import parse_authority


@pytest.mark.parametrize(
    ("cert", "key", "message"),
    [("file:/ca.crt", "", "belong together"), ("/ca.crt", "/ca.key", "are references: file:/absolute/path")],
)
def test_incomplete_authority_is_refused(cert: str, key: str, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        parse_authority(cert, key)


def test_authority_of_options_takes_the_place_of_that_in_the_inventory(tmp_path: Path) -> None:
    request = OperationsOnFakes(None, tmp_path).request("rotate-certificates")  # type: ignore[arg-type]
    assert apply_authority(change_request(request, authority=parse_authority("", ""))) == request
    authority = parse_authority("file:/ca.crt", "env:CA_KEY")
    given = apply_authority(change_request(request, authority=authority)).settings.etcd.authority
    assert given
    assert (given.cert, given.key) == ("file:/ca.crt", "env:CA_KEY")
