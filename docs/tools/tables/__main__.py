"""`python -m docs.tools.tables` rewrites the pages whose tables differ from the code."""

from docs.tools.tables.pages import TABLES_BY_PAGE, render_page

for page in TABLES_BY_PAGE:
    if (text := render_page(page)) != page.read_text():
        page.write_text(text)
        print(f"rewrote {page}")
