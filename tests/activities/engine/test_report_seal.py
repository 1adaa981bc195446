"""The seal of a report: any change of the file is found, and whose seal it is is said."""

import json
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from activities.adapters.crypto.signatures import SshSignatures
from quorate.common.errors import Corrupt
from quorate.report.document import Report
from quorate.report.html_page import render_html_page
from quorate.report.seal import build_report_summary, open_sealed_report, seal_report
from tests.support.report.sample_reports import GOLDEN, OTHER_KEY, SEAL_KEY, drill_result, make_file, report_of_drill

pytestmark = pytest.mark.slow

FORMS = ("html", "md", "json")
PROVE = SshSignatures()
REPORT = report_of_drill(drill_result())
FILES = {form: make_file(REPORT, form).encode() for form in FORMS}


@pytest.mark.parametrize("form", FORMS)
def test_unchanged_sealed_report_opens_with_its_key(form: str) -> None:
    found = open_sealed_report(FILES[form], PROVE)
    assert (found.form, found.key) == (form, SEAL_KEY.public_key)
    assert found.report == (build_report_summary(REPORT) if form == "md" else REPORT)


def test_sealed_report_of_release_0_1_0_opens() -> None:
    found = open_sealed_report((GOLDEN / "released-0.1.0.md").read_bytes(), PROVE)
    assert (found.form, found.report.operation) == ("md", "restore-01M8MTFAYM5RFTMDZ3GRPBQR92")
    assert isinstance(found.report, Report)


def test_page_that_was_sealed_with_an_older_layout_opens() -> None:
    old, new = ((GOLDEN / name).read_bytes() for name in ("sealed-without-main.html", "drill-failed.html"))
    assert (old.count(b"<main>"), new.count(b"<main>")) == (0, 1)
    assert open_sealed_report(old, PROVE).report.operation == open_sealed_report(new, PROVE).report.operation


def test_sealed_markdown_report_fits_into_a_github_comment() -> None:
    """A comment of GitHub takes 65,536 characters."""
    many = replace(REPORT, bars=REPORT.bars * 200, resources=REPORT.resources * 200, checks=REPORT.checks * 200)
    assert len(make_file(many, "md")) < 50_000


@pytest.mark.parametrize("form", FORMS)
@settings(max_examples=150)
@given(data=st.data())
def test_flipped_bit_in_sealed_report_is_found(form: str, data: st.DataObject) -> None:
    text = bytearray(FILES[form])
    at = data.draw(st.integers(0, len(text) - 1))
    text[at] ^= 1 << data.draw(st.integers(0, 7))
    with pytest.raises(Corrupt):
        open_sealed_report(bytes(text), PROVE)


@pytest.mark.parametrize("form", FORMS)
@settings(max_examples=60)
@given(data=st.data())
def test_removed_or_inserted_bytes_in_sealed_report_are_found(form: str, data: st.DataObject) -> None:
    text = FILES[form]
    start = data.draw(st.integers(0, len(text) - 1))
    end = data.draw(st.integers(start + 1, len(text)))
    for changed in (text[:start] + text[end:], text[:start] + b" " + text[start:], text + text[start:end]):
        with pytest.raises(Corrupt):
            open_sealed_report(changed, PROVE)


@pytest.mark.parametrize("form", FORMS)
def test_change_at_start_or_end_of_sealed_report_is_found(form: str) -> None:
    text = FILES[form]
    for changed in (text[1:], text[:-1], b"\n" + text, text + b"\n", text.replace(b"\n", b"\r\n")):
        with pytest.raises(Corrupt):
            open_sealed_report(changed, PROVE)


def test_removed_section_of_sealed_report_is_found() -> None:
    text = FILES["html"].decode()
    before, _, rest = text.partition('<h2 id="findings">')
    section, _, after = rest.partition("<h2")
    assert "quota" in section
    with pytest.raises(Corrupt, match="the visible text was changed"):
        open_sealed_report(f"{before}<h2{after}".encode(), PROVE)


def test_first_changed_text_of_sealed_report_is_quoted() -> None:
    """In both words, where this version has sealed it."""
    with pytest.raises(Corrupt, match=r"the first difference: was '.*91 %.*', is '.*11 %.*'"):
        open_sealed_report(FILES["html"].replace(b"91 %", b"11 %", 1), PROVE)


def test_changed_document_in_sealed_report_is_found() -> None:
    with pytest.raises(Corrupt, match="the sealed document was changed"):
        open_sealed_report(
            FILES["json"].replace(b'"judgement":"PASSED WITH FINDINGS"', b'"judgement":"PASSED"', 1), PROVE
        )


def test_seal_of_other_report_is_refused() -> None:
    other = render_html_page(report_of_drill(drill_result(name="prod-us"))).encode()
    begin, end = FILES["html"].index(b"<template id"), FILES["html"].index(b"</template>") + len(b"</template>")
    with pytest.raises(Corrupt):
        open_sealed_report(other.replace(b"</body>", FILES["html"][begin:end] + b"</body>"), PROVE)


def test_seal_is_valid_only_for_its_file_format() -> None:
    begin, end = FILES["html"].index(b'{"around"'), FILES["html"].index(b"</template>")
    with pytest.raises(Corrupt):
        open_sealed_report(FILES["html"][begin:end] + b"\n", PROVE)


def test_report_sealed_again_with_other_key_is_refused() -> None:
    """The key that the page names is under the seal as well."""
    with pytest.raises(Corrupt, match="the report names another key"):
        open_sealed_report(seal_report(REPORT, "json", OTHER_KEY).encode(), PROVE)


def test_signature_for_other_purpose_is_no_report_seal() -> None:
    seal = json.loads(FILES["json"])
    del seal["signature"]
    from quorate.common.audit import canonical_json
    from quorate.report.seal import escape_seal

    signature = SEAL_KEY.sign("quorate-manifest", canonical_json(seal).encode())
    with pytest.raises(Corrupt, match="quorate-manifest"):
        open_sealed_report(f"{escape_seal(canonical_json({**seal, 'signature': signature}))}\n".encode(), PROVE)


@pytest.mark.parametrize(
    "text", [b"", b"{}", b"{", b"<html></html>", b"\xff\xfe", b"[]\n", b'{"a": 1}\n', b"null", b'{"a":' + b"[" * 9999]
)
def test_file_without_sealed_report_is_refused(text: bytes) -> None:
    with pytest.raises(Corrupt):
        open_sealed_report(text, PROVE)
