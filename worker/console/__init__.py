"""The web pages that the daemon serves. `app.py` takes every request through the guards and the login."""
