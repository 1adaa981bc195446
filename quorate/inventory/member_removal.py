"""Take members out of the text of an inventory. Comments and every other line stay."""

from collections.abc import Callable, Collection
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import yaml

from quorate.common.errors import BadInput
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory

PARSE_SINGLE_FILE = partial(parse_inventory, name="the inventory")


def remove_members(
    text: str, cluster: str, names: Collection[str], parse: Callable[[str], Inventory] = PARSE_SINGLE_FILE
) -> str:
    """Remove the members and the URLs of their API servers; BadInput if that would change anything else.

    `parse` returns the whole inventory for a text of the file that has the cluster.
    """
    before = parse(text)
    settings, expected = before.cluster(cluster), before.model_dump()
    hosts = {host for each in settings.members if each.name in names for host in each.hosts}
    urls = settings.kubernetes.api_urls if settings.kubernetes else ()
    for path, leaves in (
        (("clusters", cluster, "members"), [each.name in names for each in settings.members]),
        (("clusters", cluster, "kubernetes", "api_urls"), [urlsplit(url).hostname in hosts for url in urls]),
    ):
        for index in reversed([index for index, goes in enumerate(leaves) if goes]):
            text, parent = remove_item(text, path, index), expected
            for key in path[:-1]:
                parent = parent[key]
            parent[path[-1]] = parent[path[-1]][:index] + parent[path[-1]][index + 1 :]
    if parse(text).model_dump() != expected:
        raise BadInput("other entries refer to these")
    return text


def remove_item(text: str, path: tuple[str, ...], index: int) -> str:
    """Remove one item of a list: its lines, or its text and a comma between brackets."""
    try:
        node: Any = next(root for root in yaml.compose_all(text, yaml.SafeLoader) if root.value)
        for key in path:
            node = next(value for name, value in node.value if name.value == key)
    except (yaml.YAMLError, StopIteration) as error:
        raise BadInput(f"{'.'.join(path)} is written with anchors, or in `defaults`") from error
    items, item = node.value, node.value[index]
    if len(items) == 1:
        raise BadInput(f"{'.'.join(path)} would be empty")
    if node.flow_style and index:
        return text[: items[index - 1].end_mark.index] + text[item.end_mark.index :]
    if node.flow_style:
        return text[: item.start_mark.index] + text[items[1].start_mark.index :]
    last = item
    while isinstance(last, yaml.CollectionNode) and not last.flow_style:
        last = last.value[-1][1] if isinstance(last, yaml.MappingNode) else last.value[-1]
    start = text.rfind("\n", 0, text.rfind("-", 0, item.start_mark.index)) + 1
    return text[:start] + text[last.end_mark.index :].partition("\n")[2]
