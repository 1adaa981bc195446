"""Format how old something is."""


def format_age(seconds: float) -> str:
    """Format a duration in at most two units."""
    if seconds < 60:
        return f"{max(0, int(seconds))} s"
    minutes = int(seconds // 60)
    days, hours = minutes // 1440, minutes // 60 % 24
    if days:
        return f"{days} d {hours} h"
    return f"{hours} h {minutes % 60} min" if hours else f"{minutes} min"


def format_age_limit(seconds: float) -> str:
    """Format an upper bound. It is rounded up, so that it stays true."""
    unit_s = 1 if seconds < 600 else 60 if seconds < 86400 else 3600
    limit_s = int(-(-seconds // unit_s) * unit_s)
    return format_age(limit_s) + (f" {limit_s % 60} s" if limit_s > 60 and limit_s % 60 else "")
