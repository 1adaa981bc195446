"""Put a person's name into the commands that they copy, so that they have one name in terminal and console."""

from dataclasses import replace

from quorate.common.advice import Advice
from quorate.diagnosis.advisor import ROOT_OPTIONS
from quorate.runbooks.table import NODE_COMMANDS

# A test compares this with the command line, which the console cannot import.
COMMANDS_WITH_ACTOR = frozenset(
    {
        *("init", "console", "reload", "fetch-etcd", "hosts trust", "preflight", "backup", "drill start"),
        *NODE_COMMANDS,
        *("approve", "retry", "skip", "rollback", "abort", "cancel", "adopt", "defrag"),
        *("snapshots verify", "snapshots prune", "snapshots import", "snapshots extract", "snapshots browse"),
        *("snapshots protect", "snapshots unprotect", "schedule pause", "schedule resume", "report make"),
    }
)


def add_actor(advice: Advice, name: str) -> Advice:
    """Add `--as NAME` to each command of the advice that takes it and names nobody yet."""
    if advice.then:
        advice = replace(advice, then=add_actor(advice.then, name))
    arguments = advice.arguments
    end = arguments.index("--") if "--" in arguments else len(arguments)
    words = [*advice.command.split(), *arguments[:end]]
    if not advice.runs_quorate or "--as" in words or not takes_actor(words[1:]):
        return advice
    return replace(advice, arguments=(*arguments[:end], "--as", name, *arguments[end:]))


def takes_actor(words: list[str]) -> bool:
    match words:
        case [option, _, *command] if option in ROOT_OPTIONS:
            return takes_actor(command)
        case ["report", operation, *_] if operation not in {"verify", "trend"}:  # short for `report make`
            return True
    return any(" ".join(words[:length]) in COMMANDS_WITH_ACTOR for length in (1, 2))
