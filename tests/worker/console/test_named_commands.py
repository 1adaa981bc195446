"""The name of the person in the commands that they copy."""

import pytest

from quorate.common.advice import Advice, decode_advice
from tests.support.released.interface import commands
from worker.service.console.named_commands import add_actor


def test_exactly_the_commands_that_take_a_name_get_one():
    known = commands()
    named = {words for words in known if add_actor(Advice(words), "lee").arguments}
    assert named == {words for words, command in known.items() if "--as" in command["options"]}


@pytest.mark.parametrize(
    "line",
    [
        "quorate restore prod --at '10m ago'{}",
        "quorate --timeout 30s restore prod{}",
        "quorate retry restore-1{}  # or: quorate abort restore-1{}",
        "quorate snapshots browse prod/latest{} -- kubectl get pods --as admin",
        "quorate report restore-1{}",
        "quorate backup prod --as ann",
        "quorate plan restore prod",
        "etcdctl defrag",
    ],
)
def test_name_is_one_quoted_argument_of_quorate(line):
    assert str(add_actor(decode_advice(line.replace("{}", "")), "lee; id")) == line.replace("{}", " --as 'lee; id'")
