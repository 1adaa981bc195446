"""Run a server that no other local account can reach: in a network namespace of its own, behind a Unix socket.

`worker/runtime/temporal_server.py` starts this file as a program, with nothing but the standard library:

    python private_network.py private|open SOCKET PORT PROGRAM ARGUMENT…

The process becomes PROGRAM, so its id and its exit code are PROGRAM's. A child process accepts connections on SOCKET,
as an HTTP proxy does (CONNECT), and relays them to PORT on the loopback device of the namespace. If there is no
namespace, PROGRAM does not run. Only with `open` it runs on the machine's own loopback device, without a SOCKET.
Without arguments the program only tries the namespace: exit 0 if it is available, else 1.

A client may also begin with HTTP/2 instead of CONNECT, because grpc cannot use a proxy on a Unix socket.
"""

import contextlib
import ctypes
import fcntl
import os
import signal
import socket
import struct
import sys
from pathlib import Path
from threading import Thread

CLONE_NEWUSER = 0x10000000  # sched.h
CLONE_NEWNET = 0x40000000
PR_SET_PDEATHSIG = 1  # prctl.h
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1  # if.h
PRIVATE, OPEN = "private", "open"
HTTP2_START = b"PRI * HTTP/2.0\r\n\r\n"
REQUEST_BYTES = 8192
CHUNK_BYTES = 65536
libc = ctypes.CDLL(None, use_errno=True)


def main(mode: str, path: Path, port: int, argv: list[str]) -> None:
    """Become the program, with a relay as its child."""
    os.umask(0o077)
    # Opened now, because its owner may be unable to find it later.
    program = os.open(argv[0], os.O_RDONLY | os.O_CLOEXEC)
    path.unlink(missing_ok=True)
    owner = path.parent.stat()
    listener = None
    if mode != OPEN:
        enter_network()
        listener = listen_on_socket(path, owner)
    switch_account(owner)
    parent = os.getpid()
    if listener and os.fork() == 0:
        relay_connections(listener, port, parent)
    os.execve(program, argv, os.environ)  # noqa: S606 - the server


def enter_network() -> None:
    """Enter a network namespace. Without the rights of root, or if root may not create one, use a user namespace."""
    if os.geteuid() != 0 or libc.unshare(CLONE_NEWNET) != 0:
        uid, gid = os.geteuid(), os.getegid()
        if libc.unshare(CLONE_NEWUSER | CLONE_NEWNET) != 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
        for name, text in (("setgroups", "deny"), ("uid_map", f"{uid} {uid} 1"), ("gid_map", f"{gid} {gid} 1")):
            Path(f"/proc/self/{name}").write_text(text)
    with socket.socket() as any_socket:
        request = bytearray(struct.pack("16sH14x", b"lo", 0))
        fcntl.ioctl(any_socket, SIOCGIFFLAGS, request)
        flags = struct.unpack_from("H", request, 16)[0]
        struct.pack_into("H", request, 16, flags | IFF_UP)
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, request)


def listen_on_socket(path: Path, owner: os.stat_result) -> socket.socket:
    """Listen on the socket by a short name in its directory: the path of a Unix socket has at most 107 bytes."""
    working_directory = os.open(".", os.O_RDONLY | os.O_DIRECTORY)
    os.chdir(path.parent)
    listener = socket.socket(socket.AF_UNIX)
    umask = os.umask(0o177)
    listener.bind(path.name)
    os.umask(umask)
    listener.listen(128)
    if os.geteuid() != owner.st_uid:
        os.chown(path.name, owner.st_uid, owner.st_gid)
    os.fchdir(working_directory)
    os.close(working_directory)
    return listener


def switch_account(owner: os.stat_result) -> None:
    """Switch to the owner of the directory, so that a server that root started writes files of that account."""
    if os.geteuid() == 0 and owner.st_uid != 0:
        os.setgroups([])
        os.setgid(owner.st_gid)
        os.setuid(owner.st_uid)


def relay_connections(listener: socket.socket, port: int, parent: int) -> None:
    """Relay connections until the server ends."""
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(0)
    while True:
        Thread(target=connect_client_socket, args=(listener.accept()[0], port), daemon=True).start()


def connect_client_socket(client: socket.socket, port: int) -> None:
    with client, socket.socket() as server:
        try:
            request = b""
            while b"\r\n\r\n" not in request:
                chunk = client.recv(REQUEST_BYTES)
                if not chunk or len(request) > REQUEST_BYTES:
                    return
                request += chunk
            if server.connect_ex(("127.0.0.1", port)) != 0 or not request.startswith((b"CONNECT ", HTTP2_START)):
                client.sendall(b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
                return
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if not request.startswith(HTTP2_START):
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                request = request.partition(b"\r\n\r\n")[2]
            server.sendall(request)
            reply_thread = Thread(target=copy_bytes, args=(server, client), daemon=True)
            reply_thread.start()
            copy_bytes(client, server)
            reply_thread.join()
        except OSError:
            return  # one side has closed the connection


def copy_bytes(source: socket.socket, target: socket.socket) -> None:
    buffer = memoryview(bytearray(CHUNK_BYTES))
    try:
        while size := source.recv_into(buffer):
            target.sendall(buffer[:size])
        target.shutdown(socket.SHUT_WR)
    except OSError:
        for each in (source, target):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)


if __name__ == "__main__":
    if len(sys.argv) == 1:
        enter_network()
    else:
        main(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]), sys.argv[4:])
