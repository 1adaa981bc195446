"""A command on a node that never stops printing is given up, and the connection can still be used."""

from contextlib import closing

import pytest

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.commands import SshHosts, ignore_tick
from quorate.common.errors import CommandFailed, Unreachable
from quorate.remote.command import OUTPUT_BYTES_MAX, Command
from tests.support.remote.openssh import openssh

pytestmark = pytest.mark.server


def test_endless_output_is_refused_and_a_database_is_not(tmp_path):
    with openssh(tmp_path, accounts={"ann": "/bin/sh"}) as server, closing(SshHosts(LocalSecrets({}))) as hosts:
        node, size_bytes = server.as_user("ann"), 0
        with pytest.raises(CommandFailed, match="the output of `yes` is larger than the limit of 64 MiB"):  # noqa: PT012
            for chunk in hosts.read(node, Command(("yes",))):
                assert (size_bytes := size_bytes + len(chunk)) <= OUTPUT_BYTES_MAX
        with pytest.raises(Unreachable, match="no answer before the deadline"):
            hosts.answered(node, "commands", "yes", (), ignore_tick, 0.1)
        database = Command(("head", "-c", str(OUTPUT_BYTES_MAX + 1), "/dev/zero"), prints_much=True)
        assert sum(map(len, hosts.read(node, database))) == OUTPUT_BYTES_MAX + 1
