"""Serves the tasks of an application to `ferry push`, inside a web server."""
