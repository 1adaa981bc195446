"""The command line. A file has the name of its command, or of the subject of several small ones.

`app.py` loads only the file of the typed command. A command reads its options, calls a service, and prints what a
view renders.
"""
