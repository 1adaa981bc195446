"""Run a program on a node as a transient unit of systemd, in a way that SELinux allows.

Red Hat's policy lets systemd start only files that are labelled as programs, and a copy below /var/lib is none. `env`
is one, and what it starts is not confined. The policy also refuses the pipe that `systemd-run --pipe` would send over
D-Bus. So a unit gets no descriptor of the shell, and writes to the journal or to a file.
"""

ENV_PROGRAM = "/usr/bin/env"

# Starts a command that is followed by a file for the output of a program, and by that program.
OUTPUT_TO_FILE = ("sh", "-c", 'exec "$@" >"$0" 2>&1')


def build_unit_start(*options: str, user: str = "") -> tuple[str, ...]:
    """Build the beginning of a command line, which the program and its arguments have to follow."""
    return ("systemd-run", "--quiet", *options, *((f"--uid={user}",) if user else ()), ENV_PROGRAM)
