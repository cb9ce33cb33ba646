"""Deprecated names of the items that encode calls and exceptions."""

from ferry_queue.aio.functions import Functions
from ferry_queue.running.exceptions import ERROR_BYTES_MAX, decode_error, encode_error

__all__ = ["ERROR_BYTES_MAX", "Functions", "describe", "rebuild"]

rebuild = decode_error


def describe(error: BaseException) -> str:
    """Returns an exception as JSON after an empty line, which every release can decode.

    Release 0da5c6b0 parses the whole text, and release 28d0caf3 skips the first line.
    """
    return "\n" + encode_error(error).partition("\n")[2]
