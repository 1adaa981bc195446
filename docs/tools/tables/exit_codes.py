"""The table of exit codes, from the error tree."""

from docs.tools.tables.markdown import REFERENCE, format_table
from quorate.common.errors import list_error_kinds
from worker.service.exit_codes import MEANING_AND_ADVICE_BY_CODE

PAGE = REFERENCE / "exit-codes.md"


def build_exit_code_tables() -> dict[str, str]:
    if unexplained := {each.exit_code for each in list_error_kinds()} - MEANING_AND_ADVICE_BY_CODE.keys():
        raise ValueError(f"add the exit codes {sorted(unexplained)} to worker/service/exit_codes.py")
    rows = ((str(code), *texts) for code, texts in sorted(MEANING_AND_ADVICE_BY_CODE.items()))
    return {"exit codes": format_table(("code", "meaning", "what to do"), rows)}
