"""Diagnostics for a cluster that is down; only a survey collects them.

Of a certificate file only the text between BEGIN and END leaves the node; of a key file only its sha256.
"""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field

from quorate.node.facts.certificates import normalize_address

# Find deletion by age, and snapshots taken by hand, in cron jobs for etcd and in the scripts that they call.
CRON_SCRIPT = r"""
set -- $(ls -d /etc/crontab /etc/cron.d/* /etc/cron.hourly/* /etc/cron.daily/* /etc/cron.weekly/* \
  /var/spool/cron/* /var/spool/cron/crontabs/* /etc/systemd/system/*backup*.service \
  /etc/systemd/system/*snapshot*.service 2>/dev/null)
if [ $# != 0 ]; then
  set -- "$@" $(grep -shoE '/[A-Za-z0-9_./-]*(etcd|backup|snapshot)[A-Za-z0-9_.-]*' "$@" | sort -u | head -n 20)
  grep -IsHoE 'find [^|;&]*-mtime [^|;&]*(-delete|-exec +rm)|etcdctl [^|;&]*snapshot save' "$@" | head -n 10 |
    sed 's/^\([^:]*\):\(.*\)$/habit\t\1\t\2/'
fi
"""
MACHINE_SCRIPT = r"""printf 'cpus\t'; nproc; sed -n 's/^MemTotal: *\([0-9]*\) kB$/memory\t\1/p' /proc/meminfo"""

DIAL_S = 1
# Log levels to look for in JSON logs. Before etcd 3.5 a journal has only the words.
ERROR_WORDS = (
    '"level":"(fatal|panic|error)"|panic:|fault address|denied|no space left|cannot|invalid downgrade|expired'
    "|verify(ing)? flags|provided but not defined"
)
SECRET_FLAGS = (
    "encryption-provider-config",
    "service-account-key-file",
    "service-account-signing-key-file",
)


@dataclass(frozen=True, slots=True)
class DiagnosticsRequest:
    """Processes to diagnose: etcd with its client ports, and the API server if there is one, named as on the node."""

    etcd: str
    ports: tuple[int, ...] = ()
    api: str = ""


@dataclass(frozen=True, slots=True)
class SecretFile:
    """A key file in the flags of the API server. An empty `sha256` means that the file is missing."""

    flag: str
    path: str
    sha256: str = ""


@dataclass(frozen=True, slots=True)
class NodeDiagnostics:
    pems: dict[str, tuple[str, ...]] = field(default_factory=dict)  # certificates by file
    control_plane: frozenset[str] = frozenset()  # the files in `pems` that are not in etcd's flags
    absent: tuple[str, ...] = ()  # certificates in etcd's flags that do not exist
    unfit_keys: tuple[str, ...] = ()  # keys in etcd's flags that fit none of its certificates; only while it is down
    addresses: frozenset[str] = frozenset()  # of every interface; empty = unknown
    words: tuple[str, ...] = ()  # last messages of etcd and of systemd about it; only if it is not active
    clients: dict[str, int] = field(default_factory=dict)  # connections to the client ports, by address
    us: str = ""  # address from which the node sees Quorate connect
    overrides: str = ""  # --etcd-servers-overrides
    keys: tuple[SecretFile, ...] = ()


# Clusters that run as pods on this node also have an etcd and API servers, each in a network namespace of its own.
# `told` reads flags, variables, YAML or a manifest with names and values on lines of their own. It prints the paths
# whose name matches, each after its name.
_PATHS = r"""
told() { tr ' =:",\047{}' '\n' | awk -v want="$1" '
  /^\// && name ~ want {print name, $0}
  $0 != "" {name = tolower($0); gsub(/_/, "-", name); sub(/^.*--/, "", name)}'; }
host=$(readlink /proc/1/ns/net)
ours() { for p in $(pidof "$1"); do [ "$(readlink /proc/"$p"/ns/net)" = "$host" ] && echo "$p"; done; }
running() { for p in $(ours "$1"); do tr '\0' '\n' </proc/"$p"/cmdline; done 2>/dev/null; }
"""

_CERTIFICATES = r"""
t=$(running etcd; for p in $(ours etcd); do tr '\0' '\n' </proc/"$p"/environ | grep '^ETCD_'; done)
[ -n "$t" ] || t=$(FILES)
c=$(printf '%s\n' "$t" | told 'config-file$' | while read -r _ f; do cat "$f"; done 2>/dev/null)
set --
for f in $(printf '%s\n%s\n' "$t" "$c" | told '(cert|ca)-file$' | cut -d' ' -f2 | sort -u); do
  if [ -r "$f" ]; then set -- "$@" "$f"; else printf 'absent\t%s\n' "$f"; fi
done
[ $# = 0 ] || awk '
  /-----BEGIN CERTIFICATE-----/ {on = ++n[FILENAME] <= 16; if (on) printf "cert\t%s\t", FILENAME}
  on {printf "%s ", $0}
  /-----END CERTIFICATE-----/ && on {on = 0; print ""}' "$@"
if [ -z "$(ours etcd)" ] && certified=$(for f; do openssl x509 -in "$f" -noout -pubkey; done 2>/dev/null; true) &&
  [ -n "$certified" ]; then
  for f in $(printf '%s\n%s\n' "$t" "$c" | told 'key-file$' | cut -d' ' -f2 | sort -u); do
    public=$(openssl pkey -in "$f" -passin pass: -pubout 2>/dev/null) || public=none
    case $certified in *"$public"*) ;; *) [ -r "$f" ] && printf 'unfit\t%s\n' "$f" ;; esac
  done
fi
"""

# Certificates of the control plane and in its kubeconfigs. Only the first one of a file: its chain may follow it.
_CONTROL_PLANE = r"""
first() { awk -v file="$1" '
  /-----BEGIN CERTIFICATE-----/ {on = 1; printf "control\t%s\t", file}
  on {printf "%s ", $0}
  /-----END CERTIFICATE-----/ && on {print ""; exit}'; }
entry() { sed -n "s/^[[:space:]]*$1:[[:space:]]*//p" "$2" | tr -d '"' | head -n 1; }
t=$(for n in kube-apiserver kube-controller-manager kube-scheduler; do running "$n"; done; FILES)
k=$(printf '%s\n' "$t" | told 'kubeconfig$' | cut -d' ' -f2 | sort -u)
for f in $k; do [ -r "$f" ] && entry client-certificate-data "$f" | base64 -d 2>/dev/null | first "$f"; done
{
  printf '%s\n' "$t" | told '(cert-?file|client-certificate)$' | cut -d' ' -f2
  for f in $k; do [ -r "$f" ] && entry client-certificate "$f"; done
} | sort -u | while read -r f; do [ -r "$f" ] && first "$f" <"$f"; done
"""

_KEYS = r"""
t=$(running kube-apiserver); [ -n "$t" ] || t=$(FILES)
printf '%s\n' "$t" | sed -n 's/^[ -]*--etcd-servers-overrides=/overrides\t/p
  /^--etcd-servers-overrides$/{n;s/^/overrides\t/p}'
printf '%s\n' "$t" | told '^(FLAGS)$' | while read -r flag f; do
  s=; [ -r "$f" ] && s=$(sha256sum <"$f"); printf 'key\t%s\t%s\t%s\n' "$flag" "$f" "${s%% *}"
done
"""

_OWN_ADDRESS = r"""
p=$PPID  # sudo has taken it out of our environment, and keeps it in its own
while [ -z "$SSH_CONNECTION" ] && [ "${p:-1}" -gt 1 ]; do
  SSH_CONNECTION=$(tr '\0' '\n' </proc/$p/environ 2>/dev/null | sed -n 's/^SSH_CONNECTION=//p')
  p=$(sed -n 's/^PPid:[^0-9]*//p' /proc/$p/status 2>/dev/null)
done
printf 'us\t%s\n' "${SSH_CONNECTION%% *}"
"""


def build_diagnostics_script(
    request: DiagnosticsRequest, *, etcd_query: str, api_query: str, control_plane_query: str
) -> str:
    """Build a POSIX shell script for a survey. No command in it may fail or wait for long.

    Each query is shell text that prints settings.
    """
    lines = [
        "ip -o addr 2>/dev/null",
        _OWN_ADDRESS,
        _PATHS,
        _CERTIFICATES.replace("FILES", etcd_query),
    ]
    if request.ports:
        ports = " or ".join(f"sport = :{port}" for port in request.ports)
        lines.append(rf"""ss -Htn state established '( {ports} )' 2>/dev/null | sed 's/^/client\t/'""")
    if request.api:
        lines.append(_CONTROL_PLANE.replace("FILES", control_plane_query))
        lines.append(_KEYS.replace("FILES", api_query).replace("FLAGS", "|".join(SECRET_FLAGS)))
    return "\n".join(lines)


def build_dial_script(targets: tuple[str, ...]) -> str:
    """Test whether each `host:port` accepts a connection from this node: all at once, for at most one second.

    On a busy node the second may be over before the test has begun. That is no sign of a firewall.
    """
    tries = "\n".join(f"dial {shlex.join(each.rpartition(':')[::2])} &" for each in targets)
    return rf"""
dial() {{
  said=$(timeout {DIAL_S} bash -c 'echo began; : <"/dev/tcp/$0/$1"' "$1" "$2" 2>&1); code=$?
  case "$code $said" in
    0*) how=open ;; *refused*) how=refused ;; "124 began"*) how=silent ;; 124*|127*|126*) how=untried ;;
    *) how=unreachable ;;
  esac
  printf 'dial\t%s:%s\t%s\n' "$1" "$2" "$how"
}}
{tries}
wait"""


def parse_dial_results(rows: list[list[str]]) -> dict[str, str]:
    return {row[1]: row[2] for row in rows if row[0] == "dial" and len(row) == 3}


def parse_diagnostics(lines: list[str], rows: list[list[str]]) -> NodeDiagnostics:
    only = {row[0]: row[1] for row in rows if len(row) == 2}
    pems, others = _parse_certificates(rows, "cert"), _parse_certificates(rows, "control")
    return NodeDiagnostics(
        pems=others | pems,
        control_plane=frozenset(others.keys() - pems.keys()),
        absent=tuple(row[1] for row in rows if row[0] == "absent" and len(row) == 2),
        unfit_keys=tuple(row[1] for row in rows if row[0] == "unfit" and len(row) == 2),
        addresses=frozenset(_parse_addresses(lines)),
        words=tuple(line.partition("\t")[2] for line in lines if line.startswith("word\t")),
        clients=_parse_clients(rows),
        us=normalize_address(only.get("us", "")),
        overrides=only.get("overrides", "").strip(),
        keys=tuple(SecretFile(*row[1:]) for row in rows if row[0] == "key" and len(row) == 4),
    )


def _parse_certificates(rows: list[list[str]], key: str) -> dict[str, tuple[str, ...]]:
    """Parse certificates.

    The script joined their lines by spaces, which Base64 and the split BEGIN line allow to undo.
    """
    out: dict[str, tuple[str, ...]] = {}
    for row in rows:
        if row[0] == key and len(row) == 3:
            text = re.sub(r"-----(BEGIN|END) CERTIFICATE-----", "", row[2])
            pem = "\n".join(["-----BEGIN CERTIFICATE-----", *text.split(), "-----END CERTIFICATE-----", ""])
            out[row[1]] = (*out.get(row[1], ()), pem)
    return out


def _parse_addresses(lines: list[str]) -> Iterator[str]:
    """Parse lines of ip(8) such as `2: eth0    inet 172.18.0.2/16 brd …`."""
    for line in lines:
        if (found := re.match(r"\d+: \S+ +inet6? ([0-9a-fA-F.:]+)", line)) and (
            address := normalize_address(found[1])
        ):
            yield address


def _parse_clients(rows: list[list[str]]) -> dict[str, int]:
    """Count clients by address, from lines of ss(8) such as `0 0 10.0.0.1:2379 10.0.0.9:41234`."""
    out: dict[str, int] = {}
    for row in rows:
        if row[0] == "client" and len(row) == 2 and len(words := row[1].split()) >= 4:
            peer = normalize_address(words[3].rpartition(":")[0])
            out[peer] = out.get(peer, 0) + 1
    return out


def parse_cron_backups(rows: list[list[str]]) -> tuple[tuple[str, str], ...]:
    """List each finding once, as file and command.

    The words of a snapshot command are left out: they may hold a password.
    """
    found = (
        (row[1], "etcdctl snapshot save" if row[2].startswith("etcdctl") else row[2].strip())
        for row in rows
        if row[0] == "habit" and len(row) == 3
    )
    return tuple(dict.fromkeys(found))
