"""Find the shell scripts in Quorate's source. A value that is known only at run time becomes a plain word."""

import ast
import importlib
import re

from tests.support.repository import ROOT

WORD = "word"


def parse_sources(text=""):
    """Yield module name and syntax tree of each source file that contains the text."""
    for path in sorted(path for each in ("quorate", "activities", "worker") for path in (ROOT / each).rglob("*.py")):
        if text in (source := path.read_text()):
            yield ".".join(path.relative_to(ROOT).with_suffix("").parts), ast.parse(source)


def find_scripts():
    """Yield place and text of whatever follows `"sh", "-c"`. The text is None if other code builds all of it."""
    for name, tree in parse_sources('"-c"'):
        names = vars(importlib.import_module(name))
        for scope in (each for top in tree.body for each in (top.body if isinstance(top, ast.ClassDef) else [top])):
            assignments = [each for each in ast.walk(scope) if isinstance(each, ast.Assign)]
            for node in ast.walk(scope):
                words = node.args if isinstance(node, ast.Call) else getattr(node, "elts", [])
                for shell, option, script in zip(words, words[1:], words[2:], strict=False):
                    if [getattr(each, "value", None) for each in (shell, option)] == ["sh", "-c"]:
                        own = {
                            ast.unparse(each.targets[0]): each.value
                            for each in assignments
                            if each.lineno < script.lineno
                        }
                        text = evaluate(script, names, own)
                        yield f"{name}.{getattr(scope, 'name', '')}", None if text == WORD else text


def find_shell_constants():
    """Yield name and text of each constant that expands a variable or a command of the shell."""
    for module, tree in parse_sources("$"):
        for name in (ast.unparse(each.targets[0]) for each in tree.body if isinstance(each, ast.Assign)):
            text = getattr(importlib.import_module(module), name, None)
            if isinstance(text, str) and re.search(r'"\$[\w@{]|\$\(', text):
                yield f"{module}.{name}", text


def evaluate(node, names, own):  # noqa: PLR0911
    """Return the text of an expression. `names` are those of its module, `own` the assignments in its function."""
    match node:
        case ast.Name(id=name) if name in own:
            return evaluate(own[name], names, {key: value for key, value in own.items() if key != name})
        case ast.JoinedStr(values=parts):
            return "".join(evaluate(each, names, own) for each in parts)
        case ast.FormattedValue(value=inner) | ast.Starred(value=inner) | ast.IfExp(body=inner):
            return evaluate(inner, names, own)
        case ast.ListComp(elt=inner) | ast.GeneratorExp(elt=inner):
            return evaluate(inner, names, own)
        case ast.List(elts=parts) | ast.Tuple(elts=parts):
            return "\n".join(evaluate(each, names, own) for each in parts)
        case ast.BinOp(op=ast.Add()):
            return evaluate(node.left, names, own) + evaluate(node.right, names, own)
        case ast.Call(func=ast.Attribute(value=ast.Constant(), attr="join") | ast.Name(id="filter")):
            return evaluate(node.args[-1], names, own)
        case ast.Call(func=ast.Attribute(value=text, attr="replace" | "format" | "strip" as method)):
            options = {each.arg: evaluate(each.value, names, own) for each in node.keywords}
            return getattr(evaluate(text, names, own), method)(
                *(evaluate(each, names, own) for each in node.args), **options
            )
    try:
        return str(eval(ast.unparse(node), dict(names)))
    except NameError:
        return WORD
