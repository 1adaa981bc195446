"""The handlers and their `ROUTES`. A handler calls a service and renders a template, and has no rule of its own."""
