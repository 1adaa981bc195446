"""Build the one script that reads the state of a node in one round trip. `probe.py` parses its output."""

import shlex
from collections.abc import Iterator

from quorate.node.facts import diagnostics, effective_flags, file_listing, processes, static_pods
from quorate.node.facts.needed_programs import PACKAGES_SCRIPT
from quorate.node.facts.probe import CONTROL_PATH, STAT_MARK, UNIT_PROPERTIES, Probe
from quorate.node.facts.processes import KUBELET_UNIT, MASK_SECRETS
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.mounts import build_mount_script

_STAT = r"stat --printf 'path\t%n\t%F\t%U:%G\t%a\t%d\t%s\t%u:%g\t%i\n'"


def build_probe_script(probe: Probe) -> str:
    """Build a POSIX shell script that prints the state: lines of `key TAB value`, or the output of a tool.

    It has few forks and no pipes, because it runs while etcd starts and each fork costs the node 2 ms.
    """
    return "\n".join(
        [_BEGIN, *_build_file_lines(probe), *_build_process_lines(probe), *_build_system_lines(probe), "true"]
    )


_RECEIVED = r"""set -- *.snap && [ -f "$1" ] && set -- *.snap.db && [ ! -e "$1" ] && printf 'received\t1\n'"""
# A node that is a container keeps the id of its host's boot, so the start time of its first process is added.
READ_BOOT_ID = """read -r _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ y _ </proc/1/stat
read -r x </proc/sys/kernel/random/boot_id"""
_BEGIN = rf"""export LC_ALL=C
read -r x </etc/machine-id; printf 'machine\t%s\n' "$x"
{READ_BOOT_ID}; printf 'boot\t%s\n' "$x:$y" """


def _build_file_lines(probe: Probe) -> Iterator[str]:
    if paths := dict.fromkeys((*probe.paths, *probe.texts)):
        yield f"echo {STAT_MARK}; {_STAT} -- {CONTROL_PATH} {shlex.join(paths)} 2>/dev/null"
    if probe.directories:
        yield build_mount_script(probe.directories)
    yield from (_build_directory_line(path) for path in probe.directories)
    for path in map(shlex.quote, probe.texts):
        yield rf"[ -f {path} ] && {{ printf 'text\t%s\t' {path}; head -c 2048 {path} | tr '\n\t' '  '; echo; }}"
    if probe.receiver:
        # etcd saves the database as *.snap.db, then writes *.snap and syncs its log, and only then renames the first.
        snap = shlex.quote(f"{probe.receiver}/member/snap")
        yield f"(cd {snap} 2>/dev/null && {_RECEIVED})"
    for unit, path in probe.etcd_configs:
        text = f'"$(base64 -w0 {shlex.quote(path)} 2>/dev/null)"'
        yield rf"printf 'etcd-config\t%s\t%s\n' {shlex.quote(unit)} {text}"


def _build_process_lines(probe: Probe) -> Iterator[str]:
    if probe.units or probe.pods:
        yield _LISTENING
    if probe.pods:
        yield static_pods.build_pod_script(probe.pods)
        yield (
            f"pidof -s kubelet >/dev/null || {{ systemctl show "
            f"--property={UNIT_PROPERTIES} -- {KUBELET_UNIT}; echo; }}"
        )
    if probe.units:
        yield f"systemctl show --property={UNIT_PROPERTIES} -- {shlex.join(probe.units)} | {MASK_SECRETS}"


def _build_system_lines(probe: Probe) -> Iterator[str]:
    """Build the more expensive queries; mostly a survey needs them."""
    yield from [PACKAGES_SCRIPT] if probe.spaces or probe.programs else []
    if probe.spaces:
        yield r"printf 'now\t'; date +%s.%N; printf 'architecture\t'; uname -m"
        yield diagnostics.MACHINE_SCRIPT
    if probe.crons:
        yield diagnostics.CRON_SCRIPT
    yield from (_build_space_line(path) for path in probe.spaces)
    yield from (_build_tool_line(path) for path in probe.tools)
    yield from map(build_mention_script, probe.mentions)
    if probe.tables:
        yield "nft list tables 2>/dev/null"
    yield from _build_program_lines(probe)
    if probe.keepalived:
        yield processes.KEEPALIVED_SCRIPT
    if probe.signs:
        yield from _build_diagnostics_lines(probe.signs, dict(probe.etcd_configs))
    if probe.dials:
        yield diagnostics.build_dial_script(probe.dials)
    if probe.spaces:
        yield from (
            effective_flags.build_flags_script(probe.units) if probe.units or probe.pods else "",
            static_pods.PODS_SCRIPT if probe.pods else "",  # again: one of these processes may be in a new pod
            static_pods.build_manifest_script(probe.pods),
            processes.build_runtime_script(probe.units),
        )
        yield static_pods.IMAGES_SCRIPT if probe.pods and not probe.programs else ""


def build_mention_script(mention: file_listing.TextSearch) -> str:
    return file_listing.build_search_script(mention, get_process(mention.where).build_settings_words())


def _build_program_lines(probe: Probe) -> Iterator[str]:
    if probe.programs:
        yield from (processes.build_program_script(UNIT_PROPERTIES), static_pods.IMAGES_SCRIPT)
    elif probe.running:
        yield processes.build_process_script()


def _build_diagnostics_lines(request: diagnostics.DiagnosticsRequest, configs: dict[str, str]) -> Iterator[str]:
    etcd, api = get_process(request.etcd), get_process(request.api)
    config = configs.get(request.etcd)
    yield diagnostics.build_diagnostics_script(
        request,
        etcd_query=f"cat {shlex.quote(config)} 2>/dev/null" if config else etcd.build_settings_query(),
        api_query=api.build_settings_query(),
        control_plane_query=api.build_control_plane_query(),
    )
    yield etcd.build_last_words_script(diagnostics.ERROR_WORDS)


# If `ss` is missing or fails, read the kernel's tables. That takes four times as long (10 ms, measured).
_LISTENING = r"""ss -Hltn 2>/dev/null ||
awk '$4=="0A"{split($2,a,":");print "listen\t" a[length(a)]}' /proc/net/tcp /proc/net/tcp6"""


def _build_directory_line(path: str) -> str:
    """Print a directory's state, with owner and mode of what would be renamed: it, or `member` in a mount point."""
    quoted = shlex.quote(path)
    return rf"""d=$(readlink -m -- {quoted})
m=; mountpoint -q -- "$d" && m=.; mountpoint -q -- "$d/member" && m="$m member"
printf 'directory\t%s\t%s\t%s\n' {quoted} "$d" "$m"
{_STAT} -- "$d" "$d/member" 2>/dev/null
for k in "$d".before-* "$d".quorate-* "$d/member".before-* "$d/member".quorate-*; do
  [ -d "$k" ] && printf 'kept\t%s\t%s\n' "$k" "$(du -sB1 -- "$k" | cut -f1)"
  case $k in *.before-restore-*) [ -e "$k" ] && printf 'set-aside\t1\n' ;; esac
done"""


def _build_space_line(path: str) -> str:
    """Print the free space at the nearest existing directory: a wiped data directory still has a filesystem."""
    quoted = shlex.quote(path)
    return rf"""p=$(readlink -m -- {quoted}); while [ ! -d "$p" ]; do p=$(dirname "$p"); done
printf 'space\t%s\t%s\t' {quoted} "$(stat -c %d -- "$p")"; df -PB1 -- "$p" | awk 'END{{print $4}}'
[ -w "$p" ] || printf 'read-only\t%s\n' {quoted}"""


def _build_tool_line(path: str) -> str:
    quoted, query = shlex.quote(path), "--version" if path.endswith(f"/{processes.ETCD_PROGRAM}") else "version"
    return rf"""if [ -x {quoted} ]; then printf 'tool\t%s\t' {quoted}; {quoted} {query} 2>/dev/null | head -n 1
elif [ -f {quoted} ] && findmnt -no OPTIONS -T {quoted} | grep -qw noexec
then printf 'noexec\t%s\n' {quoted}; fi"""
