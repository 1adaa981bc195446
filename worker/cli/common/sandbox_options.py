"""The option of all commands that start an etcd from a backup."""

from typing import Annotated

import typer

OnMemberOption = Annotated[
    bool,
    typer.Option(
        "--on-member",
        help="Run the sandbox on the node of a member that is not the leader, with limits on what it may use.",
    ),
]
