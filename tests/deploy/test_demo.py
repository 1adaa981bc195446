"""What the demo decides, without a lab."""

import pytest

from deploy.demo.narration import StoryError, Teller


def test_failed_demo_check_shows_expected_and_actual_value():
    with pytest.raises(StoryError, match="keys: expected 800, found 799"):
        Teller().check_equal("keys", 800, 799)


def test_equal_revision_is_not_higher():
    teller = Teller()
    teller.check_above("revision", 7, 8)
    with pytest.raises(StoryError):
        teller.check_above("revision", 8, 8)
    assert teller.checks == 1


def test_demo_shows_what_the_lab_makes_and_leaves_out_the_details(capsys):
    teller = Teller()
    for line in ("lab: building etcd", "  ... 15 s, hash", "  ... Step 1/9"):
        teller.show_progress(line)
    teller.began -= 50
    teller.show_progress("  ... 50 s, bbolt")
    assert capsys.readouterr().out == "  lab: building etcd\n  lab: still working after 50 s\n"
