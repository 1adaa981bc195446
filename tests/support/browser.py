"""Drive a real Chromium through the console, and check a page in every size and colour scheme."""

import json
import os
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from tests.support.npm import install_npm_packages

PHONE, DESKTOP = {"width": 390, "height": 844}, {"width": 1440, "height": 900}
AXE_PACKAGE = Path(__file__).with_name("axe_package")
TIMEOUT_MS = 60_000
RUN_AXE = """async rules => (await axe.run({resultTypes: ["violations"], ...rules})).violations.flatMap(
    each => each.nodes.slice(0, 3).map(node => `${each.id}: ${node.html} ${node.failureSummary}`))"""


@cache
def read_axe_source() -> str:
    version = json.loads((AXE_PACKAGE / "package.json").read_text())["dependencies"]["axe-core"]
    return (install_npm_packages("axe-core", version, AXE_PACKAGE) / "node_modules/axe-core/axe.min.js").read_text()


@dataclass
class ConsoleBrowser:
    """`problems` collects dialogs, errors of scripts, violations of the CSP, and requests to another origin."""

    chromium: object
    contexts: list = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    async def open_page(self, console, path="/", *, cookie=None, viewport=DESKTOP, script=True, **options):
        """Open a page in a new profile, as the operator kim or with `cookie`; "" is nobody."""
        context = await self.chromium.new_context(
            base_url=console.url, viewport=viewport, java_script_enabled=script, **options
        )
        self.contexts.append(context)
        context.set_default_timeout(TIMEOUT_MS)
        note = self.problems.append
        context.on("dialog", lambda dialog: note(f"dialog: {dialog.message}") or dialog.dismiss())
        context.on("weberror", lambda error: note(f"script: {error.error}"))
        context.on("console", lambda line: "Content Security Policy" in line.text and note(line.text))
        context.on("request", lambda sent: sent.url.startswith((f"{console.url}/", "file:")) or note(sent.url))
        if cookie := console.make_cookie() if cookie is None else cookie:
            name, _, value = cookie.partition("=")
            await context.add_cookies([{"name": name, "value": value, "url": console.url}])
        page = await context.new_page()
        await page.goto(path)
        return page


async def check_appearance(page, name: str) -> None:
    """Check at 390 and 1,440 px, light and dark, with all `details` open: no violation by axe-core, nothing too wide.

    If SCREENSHOTS names a directory, it gets the four pictures.
    """
    viewport = page.viewport_size
    await page.evaluate(f"{read_axe_source()}; null")
    await page.evaluate("document.querySelectorAll('details').forEach(each => each.open = true)")
    for size in (PHONE, DESKTOP):
        await page.set_viewport_size(size)
        for scheme, rules in (("dark", {"runOnly": ["color-contrast", "link-in-text-block"]}), ("light", {})):
            await page.emulate_media(color_scheme=scheme)
            variant = f"{name}-{size['width']}-{scheme}"
            if folder := os.environ.get("SCREENSHOTS"):
                await page.screenshot(path=f"{folder}/{variant}.png", full_page=True, caret="initial")
            assert not (violations := await page.evaluate(RUN_AXE, rules)), "\n".join((variant, *violations))
        assert await page.evaluate("document.documentElement.scrollWidth") <= size["width"], variant
    await page.set_viewport_size(viewport)


async def add_authenticator(page):
    """Give the page a phone's authenticator. Return the DevTools session, and the authenticator's id."""
    session = await page.context.new_cdp_session(page)
    await session.send("WebAuthn.enable")
    options = {"protocol": "ctap2", "transport": "internal", "hasResidentKey": True}
    options |= {"hasUserVerification": True, "isUserVerified": True}
    return session, (await session.send("WebAuthn.addVirtualAuthenticator", {"options": options}))["authenticatorId"]
