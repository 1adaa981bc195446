"""Variations of a request."""

from dataclasses import fields, replace
from typing import Any

from quorate.engine.operation import OperationRequest


def change_request(request: OperationRequest, **changes: Any) -> OperationRequest:
    """Replace fields of the request and of its options, each where it belongs."""
    options = {each.name: changes.pop(each.name) for each in fields(request.options) if each.name in changes}
    return replace(request, **{"options": replace(request.options, **options), **changes})
