"""What a CI server reads of `doctor`, whatever a machine has said."""

from xml.etree import ElementTree as ET

from quorate.common.advice import Advice
from worker.cli.views.doctor import render_junit
from worker.service.doctor.check import DoctorCheck


def test_junit_output_replaces_characters_invalid_in_xml() -> None:
    said = 'it said "<no>" & \x00\x1b[31mred\ud800'
    checks = (
        DoctorCheck("ssh", "a", False, said, Advice("ssh a 'x && y'"), True),
        DoctorCheck("clock", "a", True, "0 s"),
    )
    root = ET.fromstring(render_junit(checks, str).encode())
    first, second = root.iter("testcase")
    failure = first.find("failure")
    assert failure is not None
    assert failure.get("message") == 'it said "<no>" & \ufffd\ufffd[31mred\ufffd'
    assert failure.text == "next: ssh a 'x && y'"
    assert failure.get("type") == "unreachable"
    assert second.find("failure") is None
    assert second.findtext("system-out") == "0 s"
    assert (root.get("tests"), root.get("failures")) == ("2", "1")
