"""Which certificates of chains and bundles count, and what is advised when their authority ends with them."""

from dataclasses import replace

import pytest

from quorate.common.quantities import DAY_S
from quorate.diagnosis.certificates import diagnose_certificate_expiry
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.remedies import find_remedies
from quorate.node.facts.certificates import Certificate, list_in_use
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.rolling.rolling_states import observe, settings


def certificate(name: str, issuer: str, days: float, *, authority: bool = True) -> Certificate:
    return Certificate(name, 0, BACKUP_TIME.timestamp() + days * DAY_S, authority=authority, issuer=issuer)


def test_of_a_bundle_the_authority_counts_that_has_signed() -> None:
    leaf, used = certificate("a", "ca", 50, authority=False), certificate("ca", "ca", 90)
    bundle = (
        certificate("former", "former", -5),
        certificate("ca", "ca", -1),
        used,
        certificate("next", "next", 999),
    )
    assert list(list_in_use({"/a.crt": (leaf,), "/ca.crt": bundle})) == [("/a.crt", leaf), ("/ca.crt", used)]


def test_intermediate_authority_counts_if_it_ends_before_its_pair() -> None:
    leaf, middle = certificate("a", "sub", 50, authority=False), certificate("sub", "ca", 9)
    assert [found for _, found in list_in_use({"/a.crt": (leaf, middle)})] == [leaf, middle]


@pytest.mark.parametrize(
    ("authority_days", "command", "remedies"),
    [(20, "quorate rotate-authority demo", []), (900, "quorate rotate-certificates demo", ["rotate-certificates"])],
)
def test_pair_is_not_renewed_under_an_authority_that_ends_soon(authority_days, command, remedies) -> None:
    files = {
        "/a.crt": (certificate("a", "ca", 20, authority=False),),
        "/ca.crt": (certificate("ca", "ca", authority_days),),
    }
    case = DiagnosisContext("demo", settings(), replace(observe(), certificates={"a": files}), BACKUP_TIME)
    assert {str(each.advice) for each in diagnose_certificate_expiry(case)} == {command}
    assert [each.runbook for each in find_remedies(case)] == remedies
