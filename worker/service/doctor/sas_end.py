"""Check when the SAS of a store in Azure ends, because every backup fails after that."""

from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qs

from worker.service.doctor.check import WarningText

WARNING_PERIOD = timedelta(days=14)


def read_sas_end(sas: str) -> datetime | None:
    """Return the end of a SAS; None if it names none, as with a stored access policy."""
    try:
        end = datetime.fromisoformat(parse_qs(sas.strip().removeprefix("?"))["se"][0])
    except (KeyError, ValueError):
        return None
    return end if end.tzinfo else end.replace(tzinfo=UTC)


def check_sas_end(sas: str, now: datetime) -> str:
    """Describe the end. It is a warning if the SAS ends within two weeks."""
    if (end := read_sas_end(sas)) is None:
        return "the SAS names no end; a stored access policy may set one"
    description = f"the SAS {'ends' if end > now else 'has ended'} at {end:%Y-%m-%d %H:%M}Z"
    return description if end - now > WARNING_PERIOD else WarningText(f"{description}: replace it, or backups fail")
