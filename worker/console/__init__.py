"""The console: web pages that the daemon serves. They call `worker/service/`, and have no rule of their own."""
