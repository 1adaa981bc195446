"""The option of all commands that start an etcd from a backup."""

from typing import Annotated

import typer

OnMemberOption = Annotated[
    bool,
    typer.Option("--on-member", help="Use the node of a follower as the sandbox, with limits on what it may use."),
]
