"""Exit codes of results. An error carries its own code (quorate/errors.py); docs/reference/exit-codes.md has all."""

from quorate.errors import Refusal, Unreachable

FINDINGS = 3  # the work is done, and something needs attention
REFUSED_EXIT = Refusal.exit_code
UNREACHABLE = Unreachable.exit_code
