"""The file of pinned keys is read as OpenSSH reads it, and a key is replaced without touching another line."""

import base64
import hashlib
import shutil
import subprocess
from pathlib import Path

import pytest

from quorate.common.errors import BadInput, Refusal
from quorate.remote.known_hosts import (
    HostKey,
    HostKeyRow,
    compare_host_keys,
    find_pinned_keys,
    format_known_host_name,
    is_host_trusted,
    replace_host_key,
)


def key(seed: str, kind: str = "ssh-ed25519") -> HostKey:
    return HostKey(kind, base64.b64encode(hashlib.sha256(seed.encode()).digest()).decode())


OLD, NEW, OTHER, RSA = key("old"), key("new"), key("other"), key("rsa", "ssh-rsa")


def line(names: str, pinned: HostKey, marker: str = "") -> str:
    return f"{marker}{names} {pinned.type} {pinned.base64} a comment\n"


class TestReading:
    @pytest.mark.parametrize("names", ["a", "b,a", "a,b", "*", "?", "A"])
    def test_known_hosts_line_matches_names_and_patterns(self, names: str) -> None:
        assert find_pinned_keys(line(names, OLD), "a").keys == (OLD,)

    @pytest.mark.parametrize("names", ["b", "aa", "a.b", "*,!a", "[a]:2222", "# a"])
    def test_other_known_hosts_lines_do_not_match(self, names: str) -> None:
        assert find_pinned_keys(line(names, OLD), "a").keys == ()

    def test_known_hosts_name_contains_unusual_port(self) -> None:
        assert (format_known_host_name("a"), format_known_host_name("a", 2222)) == ("a", "[a]:2222")
        assert find_pinned_keys(line("[a]:2222", OLD), "[a]:2222").keys == (OLD,)

    @pytest.mark.skipif(not shutil.which("ssh-keygen"), reason="OpenSSH itself hashes here")
    def test_hashed_known_hosts_name_is_found(self, tmp_path: Path) -> None:
        file = tmp_path / "known_hosts"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "k"], check=True)
        kind, encoded = (tmp_path / "k.pub").read_text().split()[:2]
        file.write_text(f"a {kind} {encoded}\n")
        subprocess.run(["ssh-keygen", "-q", "-H", "-f", file], check=True, capture_output=True)
        assert "|1|" in file.read_text()
        assert find_pinned_keys(file.read_text(), "a").keys == (HostKey(kind, encoded),)
        assert find_pinned_keys(file.read_text(), "b").keys == ()
        printed = subprocess.run(
            ["ssh-keygen", "-lf", tmp_path / "k.pub"], check=True, capture_output=True, text=True
        )
        assert HostKey(kind, encoded).fingerprint == printed.stdout.split()[1]

    def test_revoked_key_is_refused_although_pinned(self) -> None:
        known = find_pinned_keys(line("a", OLD) + line("*", OLD, "@revoked "), "a")
        assert not known.accept(OLD)

    def test_certificate_authority_line_pins_no_key(self) -> None:
        known = find_pinned_keys(line("*", OLD, "@cert-authority "), "a")
        assert (known.keys, known.authorities) == ((), (OLD,))

    @pytest.mark.parametrize("other", ["a ssh-ed25519 !!!!\n", "a 1024 35 1283583948239948\n", "a 1024 3511 1234\n"])
    def test_unknown_key_type_in_known_hosts_is_ignored(self, other: str) -> None:
        assert find_pinned_keys(other + line("a", OLD), "a").keys == (OLD,)
        assert replace_host_key(other + line("a", OLD), "a", NEW).startswith(other)

    def test_known_hosts_line_without_port_is_used_as_fallback(self) -> None:
        assert find_pinned_keys(line("a", OLD), "[a]:2222").keys == (OLD,)
        assert find_pinned_keys(line("a", OLD) + line("[a]:2222", NEW), "[a]:2222").keys == (NEW,)
        assert find_pinned_keys(line("a", RSA) + line("[a]:2222", NEW), "[a]:2222").keys == (NEW, RSA)
        assert find_pinned_keys(line("[a]:2222", NEW), "a").keys == ()
        assert not find_pinned_keys(line("[a]:2222", OLD) + line("a", OLD, "@revoked "), "[a]:2222").accept(OLD)


class TestComparing:
    @pytest.mark.parametrize(
        ("known", "shown", "standings", "equal"),
        [
            (line("a", OLD), (OLD,), ["equal"], True),
            (line("a", OLD), (OLD, RSA), ["equal", "not pinned"], True),
            (line("a", OLD) + line("a", RSA), (OLD,), ["equal", "not shown"], True),
            (line("a", OLD) + line("a", RSA), (NEW, RSA), ["differs", "equal"], False),
            (line("a", OLD), (NEW,), ["differs"], False),
            (line("a", OLD) + line("a", OLD, "@revoked "), (OLD,), ["revoked"], False),
            (line("a", RSA), (OLD,), ["not shown", "not pinned"], False),
            ("", (OLD,), ["not pinned"], False),
            (line("a", OLD), (), ["not shown"], False),
        ],
    )
    def test_pinned_and_shown_host_keys_are_compared(
        self, known: str, shown: tuple[HostKey, ...], standings: list[str], equal: bool
    ) -> None:
        rows = compare_host_keys(find_pinned_keys(known, "a"), shown)
        assert [row.standing for row in rows] == standings
        assert is_host_trusted(rows) is equal

    def test_host_key_comparison_names_both_fingerprints(self) -> None:
        assert compare_host_keys(find_pinned_keys(line("a", OLD), "a"), (NEW,)) == (
            HostKeyRow("ssh-ed25519", (OLD.fingerprint,), NEW.fingerprint, "differs"),
        )


class TestReplacing:
    def test_replacing_host_key_changes_only_that_host_and_type(self) -> None:
        before = "# ours\n" + line("b", OTHER) + line("a", OLD) + line("a", RSA) + "\n" + line("[a]:2222", OLD)
        after = replace_host_key(before, "a", NEW)
        assert find_pinned_keys(after, "a").keys == (NEW, RSA)
        kept = [each for each in before.splitlines() if each != line("a", OLD).rstrip()]
        assert [each for each in after.splitlines() if each != f"a {NEW.type} {NEW.base64}"] == kept

    def test_replacing_host_key_keeps_other_names_on_same_line(self) -> None:
        after = replace_host_key(line("b,a,c", OLD), "a", NEW)
        assert [find_pinned_keys(after, name).keys for name in "abc"] == [(NEW,), (OLD,), (OLD,)]

    def test_replacing_host_key_adds_line_for_new_host(self) -> None:
        after = replace_host_key("# nothing", "a", NEW)
        assert after == f"# nothing\na {NEW.type} {NEW.base64}\n"

    def test_replacing_host_key_removes_all_old_keys_of_type(self) -> None:
        assert find_pinned_keys(replace_host_key(line("a", OLD) + line("a", OTHER), "a", NEW), "a").keys == (NEW,)

    def test_replacing_host_key_keeps_pattern_lines(self) -> None:
        with pytest.raises(BadInput, match=r"line 1 pins .* covers more hosts than a"):
            replace_host_key(line("*.lan,?", OLD), "a", NEW)

    def test_replacing_host_key_refuses_revoked_key(self) -> None:
        with pytest.raises(Refusal, match="@revoked"):
            replace_host_key(line("*", NEW, "@revoked ") + line("a", OLD), "a", NEW)
