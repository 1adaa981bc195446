"""Operations that run beside a test, and how they end."""

import json
import subprocess
from typing import Any

from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until


def wait_for_result(waiting: subprocess.Popen[str], timeout_s: float = 120) -> tuple[int, dict[str, Any]]:
    output, trouble = waiting.communicate(timeout=timeout_s)
    assert "Traceback" not in trouble
    return waiting.returncode, json.loads(output)


def wait_for_operation(product: QuorateCli, waiting: subprocess.Popen[str]) -> str:
    """The operation that this command has begun, as soon as there is one; if it begins none, what it said instead."""
    found: list[str] = []

    def there() -> bool:
        over = waiting.poll() is not None
        listed = product.json("operations", "ls")["operations"]
        found[:] = [each["operation"] for each in listed if each["state"] == "running"]
        assert found or not over, waiting.communicate()
        return bool(found)

    wait_until(there)
    return found[0]
