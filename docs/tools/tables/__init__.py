"""Generates tables of the manual from the code and from recorded figures. `pages.py` lists their pages."""
