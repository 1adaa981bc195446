"""Open a zip file with limits (zipfile). The library would read an index or an entry of any size into memory."""

import io
import zipfile

from quorate.common.input_files import describe_excess

INDEX_BYTES_MAX = 8 << 20  # about 100,000 files
STREAMED_METHODS = frozenset({zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED})  # it unpacks the others without a limit


class IndexReader(io.BufferedReader):
    """Refuses a large read. The library reads the whole index at once, and an entry in the pieces that we ask for."""

    def read(self, size: int | None = -1, /) -> bytes:
        if size and size > INDEX_BYTES_MAX:
            raise ValueError(describe_excess("its index", INDEX_BYTES_MAX))
        return super().read(size)


def open_zip(file: IndexReader) -> zipfile.ZipFile:
    """Open the archive. ValueError if it exceeds a limit."""
    archive = zipfile.ZipFile(file)
    if any(each.compress_type not in STREAMED_METHODS for each in archive.infolist()):
        raise ValueError("it has another compression than deflate: unpack it first")
    return archive
