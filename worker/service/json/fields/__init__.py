"""The type and the meaning of every JSON field. `make tables` writes docs/reference/json.md from them.

A meaning is Markdown, and names another page by its path in the repository. Commands load these modules, so the
modules import nothing but each other.
"""
