"""ShellCheck reads every script that Quorate sends to a node."""

import shlex
import subprocess

from activities.adapters.ssh.commands import _build_survey_script
from activities.adapters.ssh.rate_probe import RECEIVER
from quorate.backup.bundle import _BUNDLE_SCRIPT
from quorate.drill.faults import _HIDE, _UNHIDE, HiddenFiles, NetworkCut, StoppedProcess, WipedMember
from quorate.node.facts.diagnostics import DiagnosticsRequest
from quorate.node.facts.file_listing import TextSearch
from quorate.node.facts.probe import Probe
from quorate.node.programs.restore_tool import ImagePrograms, RestoreTool
from quorate.node.programs.sample_restore import build_sample_restore
from quorate.node.supervision.static_pod import build_listener_wait
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.disk_sync import build_write_command
from quorate.remote.guard import build_batch_script
from quorate.remote.mounts import build_mount_script
from quorate.remote.output import OutputMarkers, encode_line
from tests.support.cluster.demo_cluster import node
from tests.support.node.node_scripts import find_scripts, find_shell_constants

POD = "/etc/kubernetes/manifests/etcd.yaml"
PROCESSES = ("etcd.service", POD, "k3s.service", "rke2-server.service", "k0scontroller.service")
# Other code builds the whole script of these, so `build_composed_scripts` has an example of each.
COMPOSED = {"commands.look", "commands.do", "faults.clear", "faults._run", "faults.compare"}
RUN_BY_BASH = ("speed_test._WRITES", "etcd_server.DISARM_SCRIPT", "etcd_server._RANGE")
TEMPLATE_FIELDS = {"quorate.remote.guard._MOUNT_GUARD": {"script": build_mount_script(("/a b",)), "prefix": "a"}}
ALLOWED = {
    "SC1007": "`a= b=` empties two variables",
    "SC2010": "etcd chooses the names of its log files",
    "SC2043": "a list that Quorate fills in may have one entry",
    "SC2046": "POSIX sh has no arrays, so lists are split into words",
    "SC2174": "only the last directory is private",
    "SC2217": "a batch closes the input of every command",
    "SC3013": "POSIX has `-ef` since 2024",
}


def build_composed_scripts():
    for name in PROCESSES:
        paths = dict.fromkeys(("paths", "texts", "spaces", "tools", "directories"), ("/a b",))
        probe = Probe(
            **paths,
            **dict.fromkeys(("tables", "programs", "crons", "keepalived"), True),
            **{"pods" if name == POD else "units": (name,)},
            signs=DiagnosticsRequest(name, (2379,), name),
            dials=("a:2380",),
            mentions=(TextSearch(name, "a"),),
            etcd_configs=(("k3s.service", "/config"),),
        )
        yield build_batch_script(
            (build_write_command("/a", "text", ("!/b",)),), _build_survey_script(node("a"), probe)
        )
        stopped = StoppedProcess(get_process(name), "timer", 60, "/claim")
        yield from (WipedMember(stopped, "/data", "a").script, HiddenFiles(stopped, ("/a", "/b"), "a").script)
        yield get_process(name).build_log_query()
    yield from (_HIDE, _UNHIDE, stopped.back.removal)
    yield NetworkCut((2380,), "timer", 60).script
    yield from (build_listener_wait((2379,), 5).argv[-1], _BUNDLE_SCRIPT.format(node="a", rows=""))
    tool, copies = RestoreTool("", "3.6.14", "image"), ImagePrograms("image", ("etcd",), "/home").list_copy_commands()
    yield from (each.argv[6] for each in (tool.trial(), build_sample_restore(tool, "/var/lib"), copies[3]))
    lines = (RECEIVER, encode_line("a"), *(OutputMarkers().enclose("a", with_errors=each) for each in (True, False)))
    yield from (shlex.split(each)[2] for each in lines)


def test_shellcheck_has_no_warning_for_any_script(tmp_path):
    found = list(find_scripts())
    assert {".".join(place.split(".")[-2:]) for place, text in found if text is None} == COMPOSED
    scripts = [*(each for each in found if each[1]), *(("composed", each) for each in build_composed_scripts())]
    whole = "\n".join(text for _, text in scripts)
    for name, constant in find_shell_constants():  # one that has not appeared is an argument of another script
        text = constant.format(**TEMPLATE_FIELDS[name]) if name in TEMPLATE_FIELDS else constant
        lines = [line[:30] for line in text.replace("%%", "%").splitlines() if len(line) > 20] or [text]
        if "extracted_files" not in name and sum(each in whole for each in lines) < len(lines) / 2:
            scripts.append((name, text))
    for number, (place, text) in enumerate(scripts):
        shell = "bash" if place.endswith(RUN_BY_BASH) else "sh"
        (tmp_path / f"{place}-{number}").write_text(f"#!/bin/{shell}\n{text}\n")
    argv = ["shellcheck", "--severity=warning", f"--exclude={','.join(ALLOWED)}", *sorted(tmp_path.iterdir())]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
