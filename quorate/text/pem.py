"""Find a key in a file that went through an editor, a mail or a template."""

import re


def find_pem_block(text: str, label_end: str) -> str:
    """Return the first block whose label ends with `label_end`, without indentation and text around it; else ""."""
    begin = re.search(rf"-----BEGIN ([A-Z0-9 ]{{0,40}}{label_end})-----", text)
    if begin is None:
        return ""
    block, end, _ = text[begin.start() :].partition(f"-----END {begin[1]}-----")
    lines = [line.strip() for line in (block + end).splitlines()]
    has_headers = any(":" in line for line in lines)  # of an encrypted key; an empty line ends them
    return "".join(f"{line}\n" for line in lines if line or has_headers)


def clean_pem_file(data: bytes) -> bytes:
    """Remove what TLS libraries stumble over: indentation, other line ends, and comments that are not ASCII."""
    lines = data.decode("ascii", errors="ignore").splitlines()
    return "".join(f"{line.strip()}\n" for line in lines).encode()


def is_pem_file(data: bytes) -> bool:
    return any(line.lstrip().startswith(b"-----BEGIN ") for line in data.splitlines())
