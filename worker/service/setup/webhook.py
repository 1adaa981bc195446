"""Ask whom the daemon notifies, and add that webhook to the inventory that `quorate init` has written."""

import re
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from quorate.common.errors import BadInput, Detached
from quorate.inventory.parser import parse_inventory
from quorate.inventory.writer import build_entry, format_inventory
from worker.service.setup.dialog import SetupDialog
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.files import SecretFiles, replace_inventory

EXPLANATION = (
    "The daemon notifies a webhook when a backup fails or an operation needs a person. Type the URL of a Slack "
    "webhook or of a receiver for JSON, or a routing key of PagerDuty. If you only press Enter, nobody is notified."
)
WEBHOOK_FILE = "webhook"
ROUTING_KEY = re.compile(r"[A-Za-z0-9]{32}")


def ask_for_webhook(options: InitOptions, result: InitResult, dialog: SetupDialog) -> InitResult:
    """Ask only for a new inventory with a chosen store, and never in an incident."""
    is_lasting = options.existing is None and options.plan and not options.plan.store.is_default
    if not (dialog.may_ask and is_lasting) or result.is_incident or result.is_empty or options.is_lost_site:
        return result
    dialog.show_notice(EXPLANATION)
    try:
        form, secret = dialog.ask_value("Webhook:", parse_webhook)
        if not secret:
            return result
        data = add_webhook(options.inventory_path, result.content.data, options.pki, form=form, secret=secret)
    except Detached:  # the inventory is written, so the person must still read what to do with the key
        return result
    except BadInput as error:
        return replace(result, notes=(*result.notes, f"No webhook was added: {error}"))
    inventory = parse_inventory(data.decode(), options.inventory_path.name)
    return replace(result, content=replace(result.content, data=data, inventory=inventory))


def parse_webhook(answer: str) -> tuple[str, str]:
    """Return the form and the secret. The error does not quote the answer."""
    if not answer or ROUTING_KEY.fullmatch(answer):
        return "pagerduty", answer
    try:
        parts = urlsplit(answer)
        if parts.scheme in {"http", "https"} and parts.hostname and len(answer.split()) == 1:
            return "slack" if parts.hostname == "hooks.slack.com" else "json", answer
    except ValueError:
        pass
    raise BadInput("expected a URL that begins with https:// or http://, or a routing key of 32 letters and digits")


def add_webhook(inventory_path: Path, before: bytes, folder: Path, *, form: str, secret: str) -> bytes:
    """Put the secret into a private file, name that file in the inventory, and return the new inventory."""
    path = folder / WEBHOOK_FILE
    webhook = {"form": form, "key" if form == "pagerduty" else "url": f"file:{path}"}
    after = before + format_inventory((build_entry("notify", {"webhooks": [webhook]}),)).encode()
    SecretFiles().write(path, f"{secret}\n".encode())
    replace_inventory(inventory_path, before, after)
    return after
