"""The command `ferry-worker`, which runs the tasks of an application."""
