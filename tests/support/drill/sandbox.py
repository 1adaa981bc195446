"""What is on the machine where backups are proved and read."""

from deploy.lab.lab import Lab, node_exec

# Every process but ours that looks, units, networks, and files but the lock's and the claims' own.
FOUND = r"""
ps -eo args= | grep -E '[e]tcd|[k]ube-|[q]uorate-sandbox' | grep -v sshd || true
systemctl list-units --all --plain --no-legend 'quorate*' | cut -d' ' -f1
find /proc/[0-9]*/ns/net -printf '%l\n' 2>/dev/null | sort -u | wc -l
find /var/lib /tmp /root /home -path /var/lib/systemd -prune -o -type f ! -name released ! -name lock -print | sort
"""


def left_in_sandbox(made: Lab) -> list[str]:
    assert made.sandbox
    code, output = node_exec(made, made.sandbox.name, ["bash", "-c", FOUND])
    assert code == 0, output
    return output.splitlines()
