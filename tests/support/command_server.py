"""Fork a `quorate` command for every request: the imports, most of the time of a command, are made once.

Started by `tests.support.cli.fast_command`, which sends arguments, folder and environment with the files to write to.
"""

import gc
import importlib
import json
import os
import pkgutil
import signal
import socket
import sys
from contextlib import suppress
from typing import Any

import activities
import quorate
import worker.__main__
import workflows

SIZE_BYTES = 1 << 20


def import_all() -> None:
    """Nothing of it starts a thread, which would not be there in a fork."""
    for package in (quorate, activities, workflows, worker):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            importlib.import_module(module.name)
    gc.collect()
    gc.freeze()


def serve(requests: socket.socket) -> list[str]:
    """Return the arguments of a command, in the process that is to run it; end with whoever asks."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while True:
        message, files, _, _ = socket.recv_fds(requests, SIZE_BYTES, 3)
        if not message:
            os._exit(0)
        if os.fork() == 0:
            requests.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            return command(json.loads(message), *files)
        for file in files:
            os.close(file)


def command(request: dict[str, Any], stdout: int, stderr: int, ended: int) -> list[str]:
    """Return in a child of this process, which tells its pid and how it ended."""
    if child := os.fork():
        with suppress(BrokenPipeError):  # whoever asked has given it up
            os.write(ended, f"{child}\n".encode())
            _, status = os.waitpid(child, 0)
            os.write(ended, f"{os.waitstatus_to_exitcode(status)}\n".encode())
        os._exit(0)
    os.close(ended)
    for number, file in enumerate((os.open(os.devnull, os.O_RDONLY), stdout, stderr)):
        os.dup2(file, number)
        os.close(file)
    os.chdir(request["folder"])
    os.environ.clear()
    os.environ.update(request["environment"])
    words: list[str] = request["argv"]
    return words


if __name__ == "__main__":
    import_all()
    sys.argv = serve(socket.socket(fileno=int(sys.argv[1])))
    worker.__main__.main()
