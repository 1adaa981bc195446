"""Read a configuration file of K3s or RKE2 as the server does.

The server reads the first document with gopkg.in/yaml.v2, and prints each value into a flag. So `token: 0123` is the
token 83, and `y` is true. Sources: `readConfigFile` in K3s's pkg/configfilearg/parser.go, and resolve.go of that
library.
"""

import math
import re
from collections.abc import Iterator
from decimal import Decimal

import yaml

from quorate.text.yaml_reader import PLAIN_TAG, YamlError, compose_first_document, get_line

PLAIN_WORDS = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "True", "TRUE", "on", "On", "ON"), "true"),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "False", "FALSE", "off", "Off", "OFF"), "false"),
    **dict.fromkeys(("~", "null", "Null", "NULL"), ""),
}
INTEGER = re.compile(r"[-+]?(0x[0-9a-f]+|0b[01]+|0o[0-7]+|(?P<octal>0[0-7]*)|[1-9][0-9]{0,19})", re.IGNORECASE)
FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)(e[-+]?[0-9]+)?", re.IGNORECASE)
INTEGER_RANGE = range(-(1 << 63), 1 << 64)
PLAIN_EXPONENTS = range(-4, 6)  # Go prints all other numbers with their exponent


def parse_config_file(content: str | bytes) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each key with its values, in the order of the file. YamlError if the server would reject the file."""
    root = compose_first_document(content)
    if root is None or (isinstance(root, yaml.ScalarNode) and not format_flag_value(root)):
        return
    if not isinstance(root, yaml.MappingNode):
        raise YamlError(get_line(root), "the file is no mapping")
    for key, value in root.value:
        items = value.value if isinstance(value, yaml.SequenceNode) else (value,)
        yield format_flag_value(key), tuple(map(format_flag_value, items))


def format_flag_value(node: yaml.Node) -> str:
    """Format a value as the server puts it into a flag; "" for a list or a mapping."""
    if not isinstance(node, yaml.ScalarNode):
        return ""
    text: str = node.value
    return (PLAIN_WORDS.get(text, format_number(text)) if node.tag == PLAIN_TAG else text).strip()


def format_number(text: str) -> str:
    """Format a value without quotes as Go prints it, if it is a number. Any other text stays as it is."""
    digits = text if text.startswith(("_", ".")) else text.replace("_", "")
    if (found := INTEGER.fullmatch(digits)) and (integer := int(digits, 8 if found["octal"] else 0)) in INTEGER_RANGE:
        return str(integer)
    if not FLOAT.fullmatch(digits) or math.isinf(float(digits)):
        return text
    number = Decimal(repr(float(digits))).normalize()
    exponent = number.adjusted()
    return f"{number:f}" if exponent in PLAIN_EXPONENTS else f"{number.scaleb(-exponent):f}e{exponent:+03}"
