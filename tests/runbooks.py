"""Write the console blocks of runbooks/ anew: `python -m tests.runbooks`."""

from tests.support.cli.runbook_commands import RUNBOOKS, make_console_blocks, rewrite_file, rewrite_page

if __name__ == "__main__":
    blocks = make_console_blocks()
    for file in RUNBOOKS.rglob("*.md"):
        text = file.read_text()
        for name, lines in blocks.items():
            text = rewrite_page(text, lines) if file == RUNBOOKS / f"{name}.md" else rewrite_file(text, name, lines)
        file.write_text(text)
