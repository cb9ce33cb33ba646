"""The recipes of the manual for ORMs and their migration tools, and for Fastify."""

import os
import subprocess
from pathlib import Path

import pytest
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from databases import Database
from ferry_queue import App
from postgres import reserve_port
from targets import SECRET

PROJECT = Path(os.environ.get("FERRY_ORM_PROJECT", ""))
TABLE = "ferry.outbox"


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[str] = mapped_column(primary_key=True)


@pytest.fixture
def database(postgres, cli):
    schema = cli("relay", "--print-schema", "--table", TABLE).succeeds().output
    with Database(postgres, f"CREATE SCHEMA ferry; {schema}") as database:
        yield database


def run(*command, **variables):
    subprocess.run(command, cwd=PROJECT, env=os.environ | variables, check=True, timeout=120)


def check_one_commit(database, queue, relay):
    relay("--drain", "--table", TABLE).succeeds()
    assert database.execute("SELECT id FROM orders") == [("committed",)]
    [payload] = queue.payloads()
    assert "committed" in str(payload)


def test_prisma(database, queue, relay):
    database.execute("CREATE TABLE orders (id text PRIMARY KEY)")
    # Prisma would otherwise download its engine for migrations, and report its version.
    offline = {"PRISMA_SCHEMA_ENGINE_BINARY": "/bin/true", "CHECKPOINT_DISABLE": "1"}
    run("node_modules/.bin/prisma", "generate", "--schema", "schema.prisma", **offline)
    run("node", "shop.mjs", "prisma", database.url, QUEUE=queue.name)
    check_one_commit(database, queue, relay)


def test_drizzle(database, queue, relay):
    options = ["--dialect", "postgresql", "--schema", "tables.mjs", "--url", database.url]
    run("node_modules/.bin/drizzle-kit", "push", *options)
    run("node", "shop.mjs", "drizzle", database.url, QUEUE=queue.name)
    check_one_commit(database, queue, relay)


def test_alembic_and_a_session_with_several_databases(database, queue, relay):
    engine = sqlalchemy.create_engine(database.url.replace("postgresql", "postgresql+psycopg"))
    with engine.begin() as connection:
        changes = compare_metadata(MigrationContext.configure(connection), Base.metadata)
        assert [(kind, table.name) for kind, table in changes] == [("add_table", "orders")]
        Base.metadata.create_all(connection)
    receipt = App(queue.name).named("receipt")
    for name, end in [("committed", Session.commit), ("rolled back", Session.rollback)]:
        with Session(binds={Order: engine}) as session:
            session.add(Order(id=name))
            receipt.step(name).enqueue_in(session.connection({"mapper": Order}), table=TABLE)
            end(session)
    engine.dispose()
    check_one_commit(database, queue, relay)


def test_a_body_that_was_encoded_twice(database, queue, relay):
    database.insert(queue.name, '"{\\"payload\\": 1.10}"', table=TABLE)
    relay("--drain", "--table", TABLE).succeeds()
    assert queue.payloads() == [1.1]


def test_fastify(queue, push, spawn):
    reservation, port = reserve_port()
    with reservation:
        spawn("node", PROJECT / "with_fastify.mjs", PORT=port, SECRET=SECRET).until_listening(port)
        push("--require-action", url=f"http://127.0.0.1:{port}/jobs")
        assert queue.until(queue.enqueue("hello", type="echo"), "succeeded")["result"] == "hello"
