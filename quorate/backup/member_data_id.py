"""The id that a plan and a result give to the data of a member, as long as no store has a snapshot of it."""

PREFIX = "member:"


def format_member_data_id(cluster: str, member: str) -> str:
    return f"{cluster}/{PREFIX}{member}"


def is_member_data(snapshot: str) -> bool:
    return snapshot.partition("/")[2].startswith(PREFIX)
