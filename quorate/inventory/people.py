"""Objectives for a recovery, owners of findings, and approvers."""

from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.inventory.fields import Period, StrictModel, list_repeated
from quorate.ssh_signatures import Signer, parse_public_key


class Objectives(StrictModel):
    """`restore_proof` is how old the last proof may be that a backup of the cluster can be restored."""

    rto: Period
    rpo: Period
    restore_proof: Period | None = None


class Assigned(StrictModel):
    """Whose the findings of a report are, a person or a team, and within how long each is to be closed."""

    owner: str = Field(min_length=1, max_length=64)
    within: Period | None = None


def expand_approver(value: object) -> object:
    """Expand a bare name to an approver without a key, who needs no signature."""
    return {"name": value} if isinstance(value, str) else value


def unquote_count(value: object) -> object:
    """Read `"2"` as 2. Pydantic does that for every other count, but not for a choice of numbers."""
    return int(value) if isinstance(value, str) and value.strip().isdecimal() else value


class Approver(StrictModel):
    name: str = Field(min_length=1, max_length=64)
    ssh_key: Annotated[str, AfterValidator(parse_public_key)] | None = None


class Approval(StrictModel):
    """Two people: the one who asks, and another one who runs `quorate approve`.

    Where keys are listed that one signs; a name may stand with several keys.
    """

    people: Annotated[Literal[1, 2], BeforeValidator(unquote_count)] = 1
    approvers: tuple[
        Annotated[Approver, BeforeValidator(expand_approver, json_schema_input_type=str | Approver)], ...
    ] = ()
    expires: Period = 1800.0

    @model_validator(mode="after")
    def check_keys(self) -> Self:
        keys = [each.ssh_key for each in self.approvers if each.ssh_key]
        if keys and (without := [each.name for each in self.approvers if not each.ssh_key]):
            raise ValueError(f"expected an ssh_key for every approver or for none; missing for {', '.join(without)}")
        repeated = set(list_repeated(keys))
        if twice := sorted({each.name for each in self.approvers if each.ssh_key in repeated}):
            raise ValueError(f"two approvers have the same key: {', '.join(twice)}")
        return self

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(each.name for each in self.approvers))

    @property
    def signers(self) -> tuple[Signer, ...]:
        return tuple(Signer(each.name, each.ssh_key) for each in self.approvers if each.ssh_key)
