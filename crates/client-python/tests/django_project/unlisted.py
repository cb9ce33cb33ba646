"""A module that nothing may import."""

raise SystemExit("unlisted was imported")
