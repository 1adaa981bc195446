"""The seal of a report: one signature over the document, the format and every other byte of the file.

So a later version can verify a report without rendering it again.

A file has text before the seal, the seal on one line, and text after it. The seal is canonical JSON with `<`, `>` and
`&` written as escapes, so that it is valid in every format and cannot end a tag or comment early. A ticket has room
for some tens of kilobytes, so the seal of Markdown and of JUnit XML contains a summary instead of the document.
"""

import hashlib
import json
from dataclasses import asdict, dataclass
from itertools import takewhile
from typing import Any

from pydantic import TypeAdapter, ValidationError

from quorate.common.advice import advise
from quorate.common.audit import canonical_json
from quorate.common.errors import Corrupt, NotApproved
from quorate.common.ssh_signatures import format_fingerprint, format_signature, parse_signature
from quorate.ports import KeySigner, SignatureVerifier
from quorate.report.document import REPORT_ADAPTER, Report, ReportVerdict, encode_report
from quorate.report.markdown import render_junit, render_markdown

REPORT_NAMESPACE = "quorate-report"
SEAL_FORMAT = "quorate/seal/v1"  # contains the document
SHORT_SEAL_FORMAT = "quorate/seal/v2"  # contains a summary instead
SHORT_FORMS = frozenset({"md", "junit"})
SEAL_PART_BY_FORMAT = {SEAL_FORMAT: "document", SHORT_SEAL_FORMAT: "summary"}
SEAL_MARKS_BY_FORM = {
    "html": ('<template id="quorate-seal">', "</template>"),
    "md": ("<!-- quorate-seal ", " -->"),
    "junit": ("<?quorate-seal ", "?>"),  # a comment of XML may not contain two hyphens
    "json": ("", ""),
}
EXCERPT_LENGTH = 60
SEAL_ESCAPES = {"<": "\\u003c", ">": "\\u003e", "&": "\\u0026"}
DAMAGED_SEAL = "the seal is damaged: a part of it is missing"
REBUILD_ADVICE = advise("report", "OPERATION", comment="makes the report again from the record")


@dataclass(frozen=True, slots=True)
class ReportSummary:
    """The beginning of a report, and the key that sealed it."""

    operation: str
    title: str
    verdict: ReportVerdict
    sealed_by: str


SUMMARY_ADAPTER: TypeAdapter[ReportSummary] = TypeAdapter(ReportSummary)


@dataclass(frozen=True, slots=True)
class SealedReport:
    """A file with a valid seal by `key`."""

    report: Report | ReportSummary
    form: str
    key: str


def seal_report(report: Report, form: str, signing: KeySigner, back_path: str = "") -> str:
    """Render the whole file. In HTML the seal is before the end of the body, in other formats at the end.

    A page that the console shows links to `back_path`. The seal covers that link too.
    """
    head, tail = split_rendered_report(report, form, back_path)
    around = hash_seal_surroundings(head, tail)
    data: dict[str, Any] = {"form": form, "around": around}
    if form in SHORT_FORMS:
        data |= {"format": SHORT_SEAL_FORMAT, "summary": asdict(build_report_summary(report))}
    else:
        data |= {"format": SEAL_FORMAT, "document": json.loads(encode_report(report))}
    signature = signing.sign(REPORT_NAMESPACE, canonical_json(data).encode())
    return f"{head}{escape_seal(canonical_json({**data, 'signature': signature}))}{tail}"


def build_report_summary(report: Report) -> ReportSummary:
    return ReportSummary(report.operation, report.title, report.verdict, report.sealed_by)


def split_rendered_report(report: Report, form: str, back_path: str = "") -> tuple[str, str]:
    """Return the text before and after the seal; the seal's delimiters belong to that text."""
    begin, end = SEAL_MARKS_BY_FORM[form]
    if form == "html":
        from quorate.report.html_page import render_html_page  # noqa: PLC0415 - only HTML needs Jinja

        head, body, tail = render_html_page(report, back_path).rpartition("</body>")
        return f"{head}{begin}", f"{end}{body}{tail}"
    text = {"md": render_markdown, "junit": render_junit}.get(form, lambda _: "")(report)  # JSON has only the seal
    return f"{text}{begin}", f"{end}\n"


def hash_seal_surroundings(head: str, tail: str) -> str:
    """Hash both texts with their lengths, so that the position of the seal counts too."""
    parts = (head.encode(), tail.encode())
    return hashlib.sha256(b"".join(len(part).to_bytes(8) + part for part in parts)).hexdigest()


def escape_seal(text: str) -> str:
    for letter, escape in SEAL_ESCAPES.items():
        text = text.replace(letter, escape)
    return text


def open_sealed_report(data: bytes, signatures: SignatureVerifier) -> SealedReport:
    """Open a sealed report; Corrupt says what was changed, as far as possible."""
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise Corrupt(
            f"the file is not UTF-8, so it was changed after it was sealed: {error}", next=REBUILD_ADVICE
        ) from error
    form, head, seal, tail = find_seal(text)
    said = parse_seal(seal)
    key = verify_seal(said, signatures)
    if said["form"] != form or said["around"] != hash_seal_surroundings(head, tail):
        raise Corrupt(
            "the visible text was changed after it was sealed; the sealed "
            f"{SEAL_PART_BY_FORMAT[said['format']]} in the file is "
            f"unchanged{describe_first_difference(said, head, tail)}",
            next=REBUILD_ADVICE,
        )
    report = read_sealed_document(said)
    if report.sealed_by != format_fingerprint(key):
        raise Corrupt("the report names another key than the one that sealed it", next=REBUILD_ADVICE)
    return SealedReport(report, form, key)


def describe_first_difference(seal: dict[str, Any], head: str, tail: str) -> str:
    """Describe the first difference; "" if this version renders the document unlike the one that sealed it."""
    report = read_sealed_document(seal)
    if seal["form"] not in SEAL_MARKS_BY_FORM or isinstance(report, ReportSummary):
        return ""
    was = split_rendered_report(report, seal["form"])
    if hash_seal_surroundings(*was) != seal["around"]:
        return ""
    before, now = next((pair for pair in zip(was, (head, tail), strict=True) if pair[0] != pair[1]), ("", ""))
    same = takewhile(lambda pair: pair[0] == pair[1], zip(before, now, strict=False))
    at = sum(1 for _ in same)
    near = slice(max(0, at - EXCERPT_LENGTH // 2), at + EXCERPT_LENGTH)
    return f"; the first difference: was {before[near]!r}, is {now[near]!r}"


def find_seal(text: str) -> tuple[str, str, str, str]:
    """Return the format and the file in three parts; the seal's delimiters belong to the text around it."""
    for form, (begin, end) in SEAL_MARKS_BY_FORM.items():
        if not begin:
            continue
        at = text.rfind(begin)
        stop = text.find(end, at + len(begin)) if at >= 0 else -1
        if stop >= 0:
            start = at + len(begin)
            return form, text[:start], text[start:stop], text[stop:]
    if text.startswith("{"):
        return "json", "", text.removesuffix("\n"), text[len(text.removesuffix("\n")) :]
    raise Corrupt(
        "this file has no seal: it is not a report of quorate, or the seal was removed", next=REBUILD_ADVICE
    )


def parse_seal(seal: str) -> dict[str, Any]:
    try:
        data = json.loads(seal)
    except (ValueError, RecursionError) as error:
        raise Corrupt(f"the seal is damaged: {error}", next=REBUILD_ADVICE) from error
    if not isinstance(data, dict) or not isinstance(data.get("format"), str):
        raise Corrupt(DAMAGED_SEAL, next=REBUILD_ADVICE)
    if data["format"] not in SEAL_PART_BY_FORMAT:
        raise Corrupt(f"this seal has an unknown format: {data['format']!r}", next=REBUILD_ADVICE)
    if data.keys() != {"format", "form", "around", SEAL_PART_BY_FORMAT[data["format"]], "signature"}:
        raise Corrupt(DAMAGED_SEAL, next=REBUILD_ADVICE)
    if escape_seal(canonical_json(data)) != seal:
        raise Corrupt("the seal is damaged: it was written again by another program", next=REBUILD_ADVICE)
    return data


def verify_seal(seal: dict[str, Any], signatures: SignatureVerifier) -> str:
    """Return the key that has signed all other fields of the seal."""
    signed = canonical_json({key: value for key, value in seal.items() if key != "signature"})
    try:
        signature = parse_signature(str(seal["signature"]))
        signatures.prove(signature, signed.encode())
    except NotApproved as error:
        raise Corrupt(f"the sealed document was changed: {error}", next=REBUILD_ADVICE) from error
    if signature.namespace != REPORT_NAMESPACE or format_signature(signature) != seal["signature"]:
        raise Corrupt(
            f"its signature is for {signature.namespace!r}, or was written again by another program",
            next=REBUILD_ADVICE,
        )
    return signature.key


def read_sealed_document(seal: dict[str, Any]) -> Report | ReportSummary:
    try:
        if seal["format"] == SHORT_SEAL_FORMAT:
            return SUMMARY_ADAPTER.validate_python(seal["summary"])
        return REPORT_ADAPTER.validate_python(seal["document"])
    except ValidationError as error:
        problem = error.errors(include_url=False)[0]["msg"]
        raise Corrupt(
            f"the seal is valid, but this version cannot read the report: {problem}", next=REBUILD_ADVICE
        ) from error
