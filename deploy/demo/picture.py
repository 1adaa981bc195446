"""`python -m deploy.demo.picture`: take the pictures of a real report of a drill, and of a real console."""

import base64
import shutil
import signal
import sys
from contextlib import ExitStack
from pathlib import Path

import yaml
from playwright.sync_api import Page, sync_playwright

from deploy.demo import world
from deploy.demo.workstation import Workstation
from deploy.lab import apt
from deploy.lab.binaries import CONTROL_PLANE
from deploy.lab.chromium import make_chromium
from deploy.lab.lab import LabSpec, down, load, up, wreck
from deploy.lab.load import NAMESPACE
from quorate.common.errors import StillRunning

SPEC = LabSpec("prod-eu", members=3, control_plane="systemd")
HOME = Path("/tmp/quorate")  # the commands on the pages show this path
DOCS = Path(__file__).parents[2] / "docs"
DESKTOP_PX, PHONE_PX, HEIGHT_PX = 1000, 390, 940
REPORT_HEIGHT_PX = 680
TIMEOUT_MS = 180_000
SHEET = """<main style="display: flex; gap: 24px; width: max-content; padding: 24px; background: #e6eaef">
<img src="data:image/png;base64,{desktop}" style="border: 1px solid #b8c1cc; border-radius: 8px; margin: 7px 0">
<img src="data:image/png;base64,{phone}" style="border: 8px solid #16202c; border-radius: 28px">
</main>"""


def main() -> int:
    if taken := [str(folder) for folder in (SPEC.folder, HOME) if folder.exists()]:
        print(f"picture: {' and '.join(taken)} must not exist", file=sys.stderr)
        return 1
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as stack:
        HOME.mkdir(mode=0o700)
        stack.callback(shutil.rmtree, HOME)
        stack.callback(down, SPEC.name, print)
        workstation = Workstation(up(SPEC, print), HOME)
        stack.callback(workstation.stop_daemon)
        protect_cluster(workstation)
        page = open_browser(stack)
        take_report_picture(workstation, page)
        request_restore(workstation)
        take_console_picture(workstation, page)
    print(f"picture: wrote report.png and console.png into {DOCS}")
    return 0


def protect_cluster(workstation: Workstation) -> None:
    load(workstation.lab, 10)
    world.create_deployment(workstation.lab, "shop")
    workstation.create_home()
    workstation.show_command(workstation.init_command)
    config = workstation.home / "quorate.yaml"
    inventory = yaml.safe_load(config.read_text()) | {"console": {"listen": "127.0.0.1:0"}}
    inventory["clusters"][SPEC.name]["approval"] = {"people": 2, "approvers": ["ann", "kim", "lee"]}
    inventory["clusters"][SPEC.name]["drills"] = {
        "checks": {"shop": {"command": ["./kubectl", "-n", NAMESPACE, "get", "deployment", "shop"]}},
        "scenarios": {"restore-sandbox": {"checks": ["shop"]}},
    }
    (workstation.home / "kubectl").symlink_to(CONTROL_PLANE.folder / "kubectl")  # a check has a fixed PATH
    config.write_text(yaml.safe_dump(inventory))
    workstation.start_daemon()
    workstation.wait_for_first_backup(SPEC.name)


def request_restore(workstation: Workstation) -> None:
    load(workstation.lab, 1)
    wreck(workstation.lab, "quorum-loss")
    survivor = workstation.lab.nodes[-1].name
    command = f"quorate restore {SPEC.name} --from-member {survivor} --confirm {SPEC.name} --as ann --wait-timeout 5s"
    workstation.show_command(command, StillRunning.exit_code)


def open_browser(stack: ExitStack) -> Page:
    options = make_chromium(print).build_launch_options()
    apt.unpack_packages(("fonts-inter",), HOME / "font")  # the console's first choice, which servers lack
    options["env"]["XDG_DATA_HOME"] = str(HOME / "font/usr/share")
    options["args"].append("--disable-lcd-text")
    playwright = stack.enter_context(sync_playwright())
    page = stack.enter_context(playwright.chromium.launch(**options)).new_page()
    page.set_default_timeout(TIMEOUT_MS)
    return page


def take_report_picture(workstation: Workstation, page: Page) -> None:
    """Type the drill of the README, and show the top of its report."""
    workstation.show_command(f"quorate drill start restore-sandbox {SPEC.name} --on-member --as ann")
    workstation.show_command("quorate report latest -o drill.html")
    page.goto((workstation.home / "drill.html").as_uri())
    (DOCS / "report.png").write_bytes(base64.b64decode(capture_page(page, DESKTOP_PX, REPORT_HEIGHT_PX)))


def take_console_picture(workstation: Workstation, page: Page) -> None:
    """Show the cluster on a desktop, and beside it the approval on a phone."""
    page.goto(workstation.read_json("quorate console --as kim")["url"])
    page.click("tbody th a")
    page.wait_for_selector(".ways")
    page.get_by_role("link", name="Read the plan").wait_for()
    desktop = capture_page(page, DESKTOP_PX)
    page.get_by_role("link", name="Read the plan").click()
    page.wait_for_selector("#losses")
    phone = capture_page(page, PHONE_PX)
    page.goto("about:blank")  # the console's content policy would block the sheet
    page.set_viewport_size({"width": 2 * DESKTOP_PX, "height": 2 * HEIGHT_PX})
    page.set_content(SHEET.format(desktop=desktop, phone=phone))
    page.locator("main").screenshot(path=DOCS / "console.png")


def capture_page(page: Page, width_px: int, height_px: int = HEIGHT_PX) -> str:
    page.set_viewport_size({"width": width_px, "height": height_px})
    page.mouse.move(0, 0)
    return base64.b64encode(page.screenshot(caret="initial")).decode()


if __name__ == "__main__":
    sys.exit(main())
