"""Quorate accepts no signature of a passkey that the real ssh-keygen refuses."""

import base64
from dataclasses import replace
from itertools import count

import pytest

from activities.adapters.crypto.signatures import SshSignatures
from quorate.common.errors import BadInput, NotApproved
from quorate.common.ssh_signatures import (
    PASSKEY_ALGORITHM,
    BrowserData,
    Signer,
    SshSignature,
    format_signature,
    pack_string,
    parse_signature,
    unpack_strings,
)
from quorate.engine.approval import APPROVAL_NAMESPACE, build_signed_approval, check_passkey_origin
from quorate.engine.passkeys import build_challenge, convert_der_signature, find_passkey_signer
from tests.support.console.passkeys import ORIGIN, SoftwarePasskey, encode, run_shell

MESSAGE = "quorate-approve v1\ncluster demo\n"
CHALLENGE = build_challenge(APPROVAL_NAMESPACE, MESSAGE)
PASSKEY = SoftwarePasskey()
KIM = Signer("kim", PASSKEY.key)


def sign_unchecked(**changes):
    assertion = PASSKEY.sign(CHALLENGE, **changes)
    data = base64.b64decode(assertion.authenticator_data)
    browser = BrowserData(ORIGIN.encode(), base64.b64decode(assertion.client_data), data[37:])
    numbers = convert_der_signature(base64.b64decode(assertion.signature))
    return SshSignature(PASSKEY.key, APPROVAL_NAMESPACE, "sha512", PASSKEY_ALGORITHM, numbers, data[32:37], browser)


def verify(signature):
    SshSignatures().prove(parse_signature(format_signature(signature)), MESSAGE.encode())


def is_good_for_openssh(signature, directory, name="kim"):
    evidence = build_signed_approval(name, signature, MESSAGE)
    for file in ("allowed_signers", "message", "signature"):
        (directory / file).write_text(getattr(evidence, file))
    command = f"ssh-keygen -Y verify -f allowed_signers -I {evidence.principal} -n quorate-approve -s signature"
    return run_shell(f"{command} < message", directory).returncode == 0


def find_signer(assertion, *signers):
    return find_passkey_signer(
        assertion, signers, SshSignatures(), origin=ORIGIN, namespace=APPROVAL_NAMESPACE, message=MESSAGE
    )


@pytest.mark.parametrize(
    "changes",
    [{}, {"flags": 0x1D}, {"flags": 0x85, "extensions": b"\xa0"}, {"later_field": "x"}, {"slash": b"\\/"}],
    ids=str,
)
def test_assertion_becomes_signature_that_openssh_accepts(changes, tmp_path):
    signer, signature = find_signer(PASSKEY.sign(CHALLENGE, **changes), Signer("lee", SoftwarePasskey().key), KIM)
    assert (signer, parse_signature(format_signature(signature))) == (KIM, signature)
    check_passkey_origin(signature, ORIGIN)
    assert is_good_for_openssh(signature, tmp_path)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"challenge": "AAAA"}, "other data"),
        ({"type": "webauthn.create"}, "other data"),
        ({"sort_keys": True}, "OpenSSH does not accept"),
        ({"origin": f"{ORIGIN}:8443"}, f"signed on {ORIGIN}:8443, not on"),
        ({"flags": 0x45}, "flags"),
        ({"flags": 0x85}, "flags"),
        ({"extensions": b"\xa0"}, "flags"),
    ],
    ids=str,
)
def test_signature_that_openssh_refuses_is_refused(changes, reason, tmp_path):
    signature = sign_unchecked(**changes)
    assert not is_good_for_openssh(signature, tmp_path)
    with pytest.raises(NotApproved, match=reason):
        verify(signature)


def test_number_without_its_leading_zero_is_refused_as_by_openssh(tmp_path):
    signatures = (sign_unchecked() for _ in count())
    signature = next(each for each in signatures if unpack_strings(each.raw)[0][0] == 0)
    r, s = unpack_strings(signature.raw)
    damaged = replace(signature, raw=pack_string(r[1:]) + pack_string(s))
    assert (is_good_for_openssh(signature, tmp_path), is_good_for_openssh(damaged, tmp_path)) == (True, False)
    with pytest.raises(NotApproved, match="does not match"):
        verify(damaged)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [({"flags": 0x04}, "not touched"), ({"flags": 0x01}, "not verified"), ({"crossOrigin": True}, "another site")],
)
def test_passkey_needs_presence_verification_and_a_page_of_its_own(changes, reason):
    with pytest.raises(NotApproved, match=reason):
        verify(sign_unchecked(**changes))


@pytest.mark.parametrize(("origin", "reason"), [("", "has no console"), ("https://example.org", "has signed on")])
def test_signature_from_another_origin_than_the_console_is_refused(origin, reason):
    with pytest.raises(NotApproved, match=reason):
        check_passkey_origin(sign_unchecked(), origin)


@pytest.mark.parametrize("name", ["Kim Lee", "lee, kim", '#"*', "!kim", "Zoë", "kim@example.org"])
def test_allowed_signers_line_works_for_any_name(name, tmp_path):
    assert is_good_for_openssh(sign_unchecked(), tmp_path, name)


def test_unlisted_passkey_has_no_signer():
    assert find_signer(SoftwarePasskey().sign(CHALLENGE), KIM) is None


@pytest.mark.parametrize("part", ["authenticator_data", "client_data", "signature"])
def test_damaged_part_gets_a_clear_error(part):
    assertion = PASSKEY.sign(CHALLENGE)
    data = base64.b64decode(getattr(assertion, part))
    for text in ("%", "ü", *(encode(data[:size]) for size in range(37))):
        with pytest.raises((BadInput, NotApproved), match="passkey"):
            find_signer(replace(assertion, **{part: text}), KIM)
