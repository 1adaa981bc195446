"""The command line. `app.py` loads only the command that was typed, and every other file is the command of its name.
A command reads its options, calls a service, and prints what a view renders.
"""
