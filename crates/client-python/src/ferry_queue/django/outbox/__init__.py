"""An entry for `INSTALLED_APPS`, whose migration creates the table of `ferry relay`."""
