"""A member's stream that another thread can drain into an encrypted file, or end, while its consumer hangs."""

import threading
from collections.abc import Generator, Iterator
from contextlib import ExitStack
from pathlib import Path

from activities.continuous.fold_file import EncryptedFile, check_fold_room, open_encrypted_file
from activities.streams.pipeline import StreamFilter
from quorate.database.snapshot_check import PIECE_BYTES, join_blobs
from quorate.errors import QuorateError, Unreachable


class DrainableStream:
    """Until `drain` is called, the consumer's own thread reads from the member, and nothing is copied."""

    def __init__(self, blobs: Iterator[bytes], filter_blobs: StreamFilter) -> None:
        self.read_bytes = 0
        self.is_open = True  # the member may still hold its read transaction
        self.file_problem = ""  # why the file cannot take the rest
        self._blobs = blobs
        self._blob_lock = threading.Lock()
        self._pieces = join_blobs(filter_blobs(self._read_blobs()))
        self._piece_lock = threading.Lock()
        self._changed = threading.Condition()
        self._error: BaseException | None = None
        self._files = ExitStack()
        self._file: EncryptedFile | None = None
        self._is_draining = False
        self._unwritten = b""  # the piece that the file has refused

    def read_pieces(self) -> Iterator[bytes]:
        """Yield the whole snapshot: from the member, then from the file, then what the file has not taken."""
        while piece := self._read_piece(is_before_file=True):
            yield piece
        if self._file:
            yield from self._read_file(self._file)
            if self._unwritten:
                yield self._unwritten
            while piece := self._read_piece():
                yield piece

    def begin_file(self, directory: Path, unread_bytes: int) -> bool:
        """Open the file if it can take all that is unread; call `drain` next. There is at most one file.

        A file that took only the next part would not shorten the stream, so a small disk takes the last part.
        """
        if self._file:
            return False
        try:
            check_fold_room(directory, unread_bytes)
            with self._changed:
                if self._error:
                    return False
                file = self._files.enter_context(open_encrypted_file(directory))
        except QuorateError as error:
            self.file_problem = str(error)
            return False
        self.file_problem, self._is_draining = "", True
        self._file = file
        return True

    def drain(self, directory: Path) -> None:
        """Read the rest into the file. If the disk fills up, the consumer reads the rest from the member again."""
        assert self._file
        try:
            while (piece := self._read_piece()) and self._write_piece(self._file, piece, directory):
                with self._changed:
                    self._changed.notify()
        except Exception as error:  # noqa: BLE001 - the consumer raises it
            self.end(error)
        finally:
            with self._changed:
                self._is_draining = False
                self._changed.notify()

    def end(self, error: BaseException) -> None:
        """Release the member. The consumer gets the first such error in place of its next piece."""
        self._error = self._error or error
        with self._blob_lock:
            self._close_blobs()

    def abandon(self) -> None:
        """End the stream without a wait. A thread that waits for the member ends when its connection is closed."""
        self._error = self._error or Unreachable("the snapshot is no longer needed")
        if self._blob_lock.acquire(blocking=False):
            try:
                self._close_blobs()
            finally:
                self._blob_lock.release()
        with self._changed:
            self._files.close()

    def _close_blobs(self) -> None:
        self.is_open = False
        if isinstance(self._blobs, Generator):
            self._blobs.close()

    def _raise_if_ended(self) -> None:
        if self._error:
            raise self._error

    def _read_blobs(self) -> Iterator[bytes]:
        while True:
            with self._blob_lock:
                if self._error:
                    self._close_blobs()
                    raise self._error
                if (blob := next(self._blobs, None)) is None:
                    self.is_open = False
                    return
            self.read_bytes += len(blob)
            yield blob

    def _read_piece(self, *, is_before_file: bool = False) -> bytes:
        with self._piece_lock:
            self._raise_if_ended()
            try:
                return b"" if is_before_file and self._file else next(self._pieces, b"")
            except Exception as error:
                self.end(error)
                raise

    def _write_piece(self, file: EncryptedFile, piece: bytes, directory: Path) -> bool:
        try:
            check_fold_room(directory, len(piece))  # other streams and programs use the disk too
            with self._changed:  # so that the file is not closed during a write
                file.append(piece)
        except QuorateError as error:
            self.file_problem, self._unwritten = str(error), piece
            return False
        return True

    def _read_file(self, file: EncryptedFile) -> Iterator[bytes]:
        offset = 0
        while True:
            with self._changed:
                while self._is_draining and file.size_bytes == offset:
                    self._changed.wait()
            self._raise_if_ended()
            if not (piece := file.read(offset, PIECE_BYTES)):
                return
            offset += len(piece)
            yield piece
