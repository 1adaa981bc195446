"""The settings of Sphinx. Its source is the root of the repository, so relative links work as they do on GitHub."""

import shutil
from pathlib import Path

from sphinx.application import Sphinx
from sphinx.util.matching import get_matching_files

from docs.tools.site.navigation import CONTENTS_FOLDER, write_contents_pages

PAGES = ["*.md", "docs/**.md", "runbooks/**.md", "tests/*/README.md"]

project = html_title = "Quorate"
extensions = ["myst_parser", "sphinxcontrib.mermaid"]
root_doc = "README"
include_patterns = [*PAGES, f"{CONTENTS_FOLDER}/*.md"]
exclude_patterns = [".*"]
suppress_warnings = ["misc.highlighting_failure", "toc.not_included"]  # every other warning fails the build

smartquotes = False  # they would turn the two hyphens of a flag into a dash
highlight_language = "text"
myst_heading_anchors = 6
myst_fence_as_directive = ["mermaid"]
mermaid_height = "auto"
mermaid_fullscreen = False  # its button covers a part of the diagram on a phone

html_theme = "furo"
html_static_path = ["static"]
html_css_files = ["site.css"]
html_copy_source = html_show_copyright = html_use_index = False


def setup(app: Sphinx) -> None:
    pages = [each.removesuffix(".md") for each in get_matching_files(app.srcdir, PAGES, exclude_patterns)]
    navigation = write_contents_pages(Path(app.srcdir), pages)

    def add_navigation(_app: Sphinx, page: str, source: list[str]) -> None:
        if page == root_doc:
            source[0] += navigation

    def copy_home_page(_app: Sphinx, error: Exception | None) -> None:
        if not error:
            shutil.copy(app.outdir / f"{root_doc}.html", app.outdir / "index.html")

    app.connect("source-read", add_navigation)
    app.connect("build-finished", copy_home_page)
