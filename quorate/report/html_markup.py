"""Build HTML and SVG as values. Everything that is not `SafeMarkup` is escaped, so no outside text becomes markup."""

from html import escape

from quorate.text.control_characters import show_invisible

VOID_ELEMENTS = frozenset({"meta", "br", "rect", "line", "circle", "path", "polyline"})


class SafeMarkup(str):
    """Text that is already markup; only `build_tag` and `join_markup` create it."""

    __slots__ = ()


def escape_markup(value: object) -> SafeMarkup:
    return value if isinstance(value, SafeMarkup) else SafeMarkup(escape(show_invisible(str(value)), quote=True))


def build_tag(name: str, /, *inside: object, **attributes: object) -> SafeMarkup:
    """Build an element. `class_` becomes class, `stroke_width` becomes stroke-width; None and False are left out."""
    given = "".join(
        f' {key.rstrip("_").replace("_", "-")}="{escape_markup(value)}"'
        if value is not True
        else f" {key.rstrip('_')}"
        for key, value in attributes.items()
        if value is not None and value is not False
    )
    if name in VOID_ELEMENTS and not inside:
        return SafeMarkup(f"<{name}{given}>" if name in {"meta", "br"} else f"<{name}{given}/>")
    return SafeMarkup(f"<{name}{given}>{join_markup(*inside)}</{name}>")


def join_markup(*parts: object, by: str = "") -> SafeMarkup:
    return SafeMarkup(by.join(escape_markup(part) for part in parts))
