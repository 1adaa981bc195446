"""Advice to restore a cluster without SSH leads to a file of the same source."""

import pytest

from quorate.common.advice import decode_advice
from quorate.diagnosis.refused_advice import advise_pull


@pytest.mark.parametrize(
    ("restore", "pull"),
    [
        ("restore prod", "snapshots pull prod/latest prod.db"),
        ("restore prod --at latest --store copy", "snapshots pull prod prod.db --at latest --store copy"),
        ("plan restore prod --snapshot prod/1 --revision 7", "snapshots pull prod/1 prod.db --revision 7"),
        ("restore prod --revision 7 --override-gate quorum-healthy", "snapshots pull prod prod.db --revision 7"),
        ("restore prod --snapshot FILE", "page without-ssh"),
    ],
)
def test_restore_becomes_the_pull_of_the_same_source(restore: str, pull: str) -> None:
    assert advise_pull(decode_advice(f"quorate {restore}")).format_command() == f"quorate {pull}"
