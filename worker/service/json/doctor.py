"""The JSON of `quorate doctor`."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from quorate.advice import AdviceFormat
from worker.service.doctor.check import DoctorCheck


def doctor_json(checks: Sequence[DoctorCheck], format_advice: AdviceFormat) -> dict[str, Any]:
    return {"ok": all(each.ok for each in checks), "checks": [check_json(each, format_advice) for each in checks]}


def check_json(check: DoctorCheck, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "id": check.id,
        "about": check.subject,
        "ok": check.ok,
        "said": check.evidence,
        "next": format_advice(check.advice),
        "unreachable": check.is_unreachable,
        "note": check.is_note,
        "warning": check.is_warning,
        "add": [asdict(each) for each in check.additions],
    }
