"""A plugin of pytest. Some tests log lone surrogates, which pytest-xdist cannot send."""

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_report_to_serializable():
    return escaped((yield))


def escaped(value):
    if isinstance(value, dict):
        return {key: escaped(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(map(escaped, value))
    return value.encode(errors="backslashreplace").decode() if isinstance(value, str) else value
