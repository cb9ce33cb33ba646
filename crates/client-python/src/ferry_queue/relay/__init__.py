"""Enqueues in a database transaction: inserts the rows that `ferry relay` moves to Ferry."""
