"""Databases with an outbox table."""

import json
import uuid
from pathlib import Path

import psycopg

from cluster import wait_until

SCHEMA = (Path(__file__).parents[2] / "crates/relay/src/schema.sql").read_text()


class Database:
    """A new database, which is dropped at the end of its `with` block."""

    def __init__(self, server, schema=SCHEMA):
        self.server = server
        self.name = f"d{uuid.uuid4().hex}"
        self.url = self.url_of("postgres")
        with psycopg.connect(server.url, autocommit=True) as admin:
            admin.execute(f"CREATE DATABASE {self.name}")
        self.execute(schema)

    def url_of(self, user):
        return f"postgresql://{user}@127.0.0.1:{self.server.port}/{self.name}"

    def connect(self):
        return psycopg.connect(self.url)

    def execute(self, statement, *values):
        """Commits a statement, and returns its rows."""
        with self.connect() as connection:
            cursor = connection.execute(statement, values or None)
            return cursor.description and cursor.fetchall()

    def insert(self, queue, *bodies, **columns):
        """Commits a row for each body, and returns their ids."""
        with self.connect() as connection:
            return [insert(connection, queue, body, **columns) for body in bodies]

    def fill(self, queue, rows, **fields):
        """Commits rows whose payloads count from 0."""
        body = "(%s::jsonb || jsonb_build_object('payload', n))::json"
        select = f"SELECT %s, {body} FROM generate_series(0, {rows - 1}) n"
        self.execute(f"INSERT INTO ferry_outbox (queue, body) {select}", queue, json.dumps(fields))

    def waiting(self):
        return self.execute("SELECT count(*) FROM ferry_outbox WHERE error IS NULL")[0][0]

    def errors(self):
        return dict(self.execute("SELECT id::text, error FROM ferry_outbox WHERE error NOTNULL"))

    def until_waiting(self, rows):
        wait_until(lambda: self.waiting() == rows, f"{rows} rows wait")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with psycopg.connect(self.server.url, autocommit=True) as admin:
            admin.execute(f"DROP DATABASE {self.name} (FORCE)")


def insert(connection, queue, body, table="ferry_outbox", **columns):
    """Inserts a row, and returns its id. A string is the text of the body."""
    columns |= {"queue": queue, "body": body if isinstance(body, str) else json.dumps(body)}
    places = ", ".join(["%s"] * len(columns))
    statement = f"INSERT INTO {table} ({', '.join(columns)}) VALUES ({places}) RETURNING id::text"
    return connection.execute(statement, list(columns.values())).fetchone()[0]
