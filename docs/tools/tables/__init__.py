"""Generates tables of the manual from the code. `pages.py` lists the pages that have them."""
