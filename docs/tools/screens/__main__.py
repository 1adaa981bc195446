"""`python -m docs.tools.screens`: type commands on a lab, and write what they print into README.md and docs/."""

import json
import re
import shutil
import sys
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import TYPE_CHECKING, Any

from deploy.demo import world
from deploy.demo.workstation import FINDINGS, Workstation
from deploy.lab.lab import LabSpec, down, load_records, up, wreck
from deploy.lab.process import poll_until
from deploy.lab.wreck import run_checked
from docs.tools.screens.pages import excerpt_screen, insert_screens, list_pages

if TYPE_CHECKING:
    from collections.abc import Iterator

SPEC = LabSpec("prod", members=3, control_plane="systemd")
RECORDS = 40_000
HELD = 10
FIRST_STEP = "\ndone     Prepare"
# The pages show the usual place of the inventory. The real one is as long, so that tables stay aligned.
HOME, SHOWN_HOME = Path("/tmp/quorate"), "/etc/quorate"
SHOWN_ENVIRONMENT = "/opt/quorate"
ETCD_UNIT_OVERRIDE = "/etc/systemd/system/etcd.service.d/fail.conf"
# The lines that the README keeps of two screens.
INCIDENT_LINES = {
    "overview-broken": ("",),
    "restore": ("^done ", " serves again ", " is restored "),
}


def main() -> int:
    if taken := [str(folder) for folder in (SPEC.folder, HOME) if folder.exists()]:
        print(f"screens: {' and '.join(taken)} must not exist", file=sys.stderr)
        return 1
    HOME.mkdir(mode=0o700)
    try:
        screens = record_screens(Workstation(up(SPEC, print), HOME))
    finally:
        down(SPEC.name, print)
        shutil.rmtree(HOME)
    screens["incident"] = "\n\n".join(excerpt_screen(screens[name], lines) for name, lines in INCIDENT_LINES.items())
    for page in list_pages():
        page.write_text(insert_screens(page.read_text(), screens))
    return 0


def record_screens(workstation: Workstation) -> dict[str, str]:
    load_records(workstation.lab, RECORDS)
    world.create_deployment(workstation.lab, "shop")
    workstation.create_home()
    try:
        screens = record_first_day(workstation) | record_incident(workstation) | record_hold(workstation)
    finally:
        workstation.stop_daemon()
    screens |= {name: omit_plan(screens[name]) for name in ("restore", "hold")}
    return {name: tidy_screen(screen) for name, screen in screens.items()}


def tidy_screen(screen: str) -> str:
    """Replace the paths of this machine, and drop the lines of running steps, which a terminal overwrites."""
    shown = screen.replace(str(HOME), SHOWN_HOME).replace(sys.prefix, SHOWN_ENVIRONMENT)
    return re.sub(r"^(running|waits|still) .*\n", "", shown, flags=re.MULTILINE)


def omit_plan(screen: str) -> str:
    """Leave out the plan in front of an operation's steps: the screen `plan` shows one."""
    command = screen.partition("\n")[0]
    return f"{command}\n…{screen[screen.index(FIRST_STEP) :]}"


def record_first_day(workstation: Workstation) -> dict[str, str]:
    commands = {
        "init": workstation.init_command,
        "up": "quorate up --detach",
        "doctor": "quorate doctor",
        "backup": "quorate backup prod",
        "snapshots": "quorate snapshots ls prod",
        "overview": "quorate",
    }
    return {name: workstation.capture_screen(command) for name, command in commands.items()}


def record_incident(workstation: Workstation) -> dict[str, str]:
    """Two of three members lose their data, after clients have written more than the backup has."""
    world.write_late(workstation.lab)
    world.create_deployment(workstation.lab, "checkout")
    wreck(workstation.lab, "quorum-loss")
    return {
        "overview-broken": workstation.capture_screen("quorate", FINDINGS),
        "inspect": workstation.capture_screen("quorate inspect prod", FINDINGS),
        "plan": workstation.capture_screen("quorate restore prod --dry-run"),
        "restore": workstation.capture_screen("quorate restore prod --from-member prod-3 --confirm prod"),
    }


def record_hold(workstation: Workstation) -> dict[str, str]:
    """etcd cannot start on one node after the point of no return. The daemon also tells a webhook."""
    lab, node = workstation.lab, workstation.lab.nodes[1]
    with receive_webhooks(workstation) as bodies:
        wreck(lab, "quorum-loss")
        override = f"printf '[Service]\\nExecStartPre=/bin/false\\n' >{ETCD_UNIT_OVERRIDE}"
        run_checked(lab, node, "sh", "-c", f"mkdir -p $(dirname {ETCD_UNIT_OVERRIDE}) && {override}")
        run_checked(lab, node, "systemctl", "daemon-reload")
        hold = workstation.capture_screen("quorate restore prod --snapshot latest --confirm prod", HELD)
        poll_until(lambda: any(body["outcome"] == "held" for body in bodies), 90)
    (notice,) = [body for body in bodies if body["outcome"] == "held"]
    return {"hold": hold, "webhook": json.dumps(notice, indent=2)}


@contextmanager
def receive_webhooks(workstation: Workstation) -> Iterator[list[Any]]:
    """Add a webhook on loopback to the inventory, and collect the bodies that it gets."""
    bodies: list[Any] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bodies.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response_only(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = workstation.home / "webhook.url"
        address.touch(mode=0o600)
        address.write_text(f"http://127.0.0.1:{server.server_port}/")
        with (workstation.home / "quorate.yaml").open("a") as inventory:
            inventory.write(f"notify: {{webhooks: [{{url: 'file:{address}'}}]}}\n")
        workstation.capture_screen("quorate reload")
        yield bodies
        server.shutdown()


if __name__ == "__main__":
    sys.exit(main())
