"""What a machine stores: by the files of its state directory, and by the fake, the same."""

from pathlib import Path

import pytest

from activities.adapters.local.upload_files import FileUploads
from quorate.common.errors import Failed
from quorate.ports import UploadRegistry
from tests.fakes.uploads import MemoryUploads

A, B = "s3://a/x", "file:///b"


@pytest.fixture(params=["files", "memory"])
def uploads(request: pytest.FixtureRequest, tmp_path: Path) -> UploadRegistry:
    return FileUploads(tmp_path / "uploads") if request.param == "files" else MemoryUploads()


def reborn(uploads: UploadRegistry) -> UploadRegistry:
    """The next process of the same machine."""
    if isinstance(uploads, FileUploads):
        return FileUploads(uploads.folder)
    assert isinstance(uploads, MemoryUploads)
    return uploads.reborn()


def test_running_upload_is_live_in_its_process_and_leftover_for_next(uploads: UploadRegistry) -> None:
    with uploads.storing(A, "k"):
        assert (uploads.live(A), uploads.left(A)) == ({"k"}, frozenset())
        assert (reborn(uploads).live(A), reborn(uploads).left(A)) == (frozenset(), {"k"})
        assert uploads.live(B) == reborn(uploads).left(B) == frozenset()


def test_completed_upload_is_forgotten(uploads: UploadRegistry) -> None:
    with uploads.storing(A, "k"), uploads.storing(A, "l"):
        pass
    assert uploads.live(A) == uploads.left(A) == reborn(uploads).left(A) == frozenset()


def test_failed_upload_is_remembered_until_abandoned(uploads: UploadRegistry) -> None:
    with pytest.raises(Failed), uploads.storing(A, "k"):
        raise Failed("the store went away")
    assert (uploads.live(A), uploads.left(A)) == (frozenset(), {"k"})
    uploads.forget(B, "k")
    assert uploads.left(A) == {"k"}
    uploads.forget(A, "k")
    uploads.forget(A, "k")
    assert uploads.left(A) == frozenset()


def test_upload_does_not_start_when_it_cannot_be_recorded(tmp_path: Path) -> None:
    (tmp_path / "uploads").write_text("in the way")
    with pytest.raises(Failed, match="so no backup is stored"), FileUploads(tmp_path / "uploads").storing(A, "k"):
        pytest.fail("it was stored")


def test_truncated_upload_record_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "0.json").write_text('{"place": "s3')
    assert FileUploads(tmp_path).left(A) == frozenset()
