"""Objectives for a recovery, owners of findings, and approvers."""

from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.inventory.fields import Period, StrictModel, list_repeated
from quorate.ssh_signatures import Signer, parse_public_key


class Objectives(StrictModel):
    """The recovery time and the loss of data that are acceptable."""

    rto: Period
    """A recovery may take at most this long. Drills and reports compare with it."""
    rpo: Period
    """A recovery may lose the writes of at most this much time."""
    restore_proof: Period | None = None
    """If the last proof in the sandbox is older than this, `quorate` shows a finding."""


class Assigned(StrictModel):
    """The responsibility for the findings in reports."""

    owner: str = Field(min_length=1, max_length=64)
    """Reports name this person or team as responsible for their findings."""
    within: Period | None = None
    """Reports give the owner this much time to close a finding."""


def expand_approver(value: object) -> object:
    """Expand a bare name to an approver without a key, who needs no signature."""
    return {"name": value} if isinstance(value, str) else value


def unquote_count(value: object) -> object:
    """Read `"2"` as 2. Pydantic does that for every other count, but not for a choice of numbers."""
    return int(value) if isinstance(value, str) and value.strip().isdecimal() else value


class Approver(StrictModel):
    name: str = Field(min_length=1, max_length=64)
    """It is the name of the person. To give one person several keys, repeat the name."""
    ssh_key: Annotated[str, AfterValidator(parse_public_key)] | None = None
    """It is the person's public SSH key. With it, the person has to sign each approval."""


class Approval(StrictModel):
    """The people who must approve a change."""

    people: Annotated[Literal[1, 2], BeforeValidator(unquote_count)] = 1
    """With 2, [a second person](docs/operate/approvals.md) must approve each operation that changes nodes."""
    approvers: tuple[
        Annotated[Approver, BeforeValidator(expand_approver, json_schema_input_type=str | Approver)], ...
    ] = ()
    """It lists the people who may approve."""
    expires: Period = 1800.0
    """An operation waits this long for its approval. Then it ends without a change."""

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
