"""Fetch in one command the pages of a node's database that hold its last revision and its members.

Each page names the next one, so reading them one by one takes a round trip for each. The script only guesses which
pages the readers will ask for. They still check every page, and read by themselves what the script has missed.
"""

import re

from quorate.database.last_revision import START_BYTES
from quorate.remote.command import OUTPUT_BYTES_MAX, Command

PART_HEADER = re.compile(rb"(\d{1,19}) (\d{1,19})\n")  # the offset and the size of the bytes that follow
# The offsets are those of the structures in `bbolt.py`. The subshell ends at the first number that makes no sense.
PRINT_PAGES = rf"""
f=$0
numbers() {{ od -An -v -tu"$1" -j"$2" -N"$3" "$f"; }}
part() {{
  [ $(($1 + $2)) -le "$total" ] && [ "$2" -le 4194304 ] || exit
  echo "$1 $2"; dd if="$f" bs="$size" skip=$(($1 / size)) count=$(($2 / size))
}}
page() {{
  at=$(($1 * size)); set -- $(numbers 2 $((at + 8)) 6)
  kind=$1 count=$2; part "$at" $((($3 + 1) * size))
}}
last_pages() {{
  page "$1"; [ "$kind" = 1 ] && [ "$2" -lt 8 ] && last_pages $(numbers 8 $((at + 16 * count + 8)) 8) $(($2 + 1))
}}
(
  total=$(stat -L -c %s "$f") size=$(($(numbers 4 24 4)))
  [ $(({START_BYTES} % size)) = 0 ] || exit
  part 0 $((total < {START_BYTES} ? total / size * size : {START_BYTES}))
  page $(numbers 8 $((32 + size * ($(numbers 8 $((size + 64)) 8) > $(numbers 8 64 8)))) 8)
  [ "$kind" = 2 ] && [ "$count" -le 64 ] || exit
  element=$at; set -- $(numbers 4 $((at + 16)) $((16 * count)))
  while [ $# -ge 4 ]; do
    element=$((element + 16))
    if [ "$4" = 16 ] && [ "$3" -le 7 ]; then
      case $(dd if="$f" bs=1 skip=$((element + $2)) count="$3") in
        key|meta|members) last_pages $(numbers 8 $((element + $2 + $3)) 8) 0 ;;
      esac
    fi
    shift 4
  done
) 2>/dev/null
exit 0
"""


def build_prefetch_command(path: str) -> Command:
    return Command(("sh", "-c", PRINT_PAGES, path), prints_much=True, limit_bytes=OUTPUT_BYTES_MAX, is_secret=True)


def parse_file_parts(output: bytes) -> dict[int, bytes]:
    """Return the parts by their offsets. If one is cut short, none is used."""
    parts, at = dict[int, bytes](), 0
    while header := PART_HEADER.match(output, at):
        at = header.end() + int(header[2])
        parts.setdefault(int(header[1]), output[header.end() : at])
    return parts if at == len(output) else {}


def find_file_part(parts: dict[int, bytes], offset: int, size_bytes: int) -> bytes | None:
    """Return these bytes of the file; None if no part has all of them."""
    for begin, part in parts.items():
        if begin <= offset and offset + size_bytes <= begin + len(part):
            return part[offset - begin : offset - begin + size_bytes]
    return None
