"""Connection strings and variables, as psql and as ORMs write them."""

import subprocess

import pytest

from databases import Database
from postgres import Postgres, program
from processes import PRIVATE

ACCESS = """local all all trust
hostnossl all plain 127.0.0.1/32 trust
hostssl all postgres 127.0.0.1/32 trust
hostssl all client 127.0.0.1/32 cert
host all secret 127.0.0.1/32 scram-sha-256
"""


@pytest.fixture(scope="module", params=["P-256", "P-521"])
def secure(request, certificates):
    """Has certificates as the manual of PostgreSQL makes them: version 1 with OpenSSL 3.0."""
    name = f"old-{request.param}"
    for file, curve in [(name, request.param), ("old-client", "P-256")]:
        for command in [
            f"req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:{curve} -subj /CN=client"
            f" -keyout {file}.key -out {file}.csr",
            f"x509 -req -in {file}.csr -CA authority.crt -CAkey authority.key -out {file}.crt",
        ]:
            subprocess.run(
                ["openssl", *command.split()], cwd=certificates, check=True, capture_output=True
            )
    names = {"server.crt": f"{name}.crt", "server.key": f"{name}.key", "root.crt": "authority.crt"}
    files = {own: (certificates / it).read_text() for own, it in names.items()}
    options = {"ssl": "on", "ssl_ca_file": "root.crt", "unix_socket_directories": "."}
    with (
        Postgres(files | {"pg_hba.conf": ACCESS}, **options) as server,
        Database(server) as database,
    ):
        database.execute("CREATE ROLE plain LOGIN SUPERUSER; CREATE ROLE client LOGIN SUPERUSER")
        database.execute(f"CREATE ROLE secret LOGIN SUPERUSER PASSWORD '{PRIVATE}: x'")
        yield database


def test_it_connects_exactly_if_psql_does(secure, database, certificates, relay, spawn, tmp_path):
    url, port, name = secure.url, secure.server.port, secure.name
    passwords, services = tmp_path / "pgpass", tmp_path / "services"
    passwords.write_text(f"other:*:*:*:wrong\n127.0.0.1:*:{name}:secret:{PRIVATE}\\: x\n")
    passwords.chmod(0o600)
    services.write_text(f"[other]\nport=1\n[shop]\nhost=127.0.0.1\nport={port}\ndbname={name}\n")
    client = f"sslcert={certificates}/old-client.crt&sslkey={certificates}/old-client.key"
    wrong = {"PGSSLMODE": "verify-full", "PGSSLROOTCERT": certificates / "other.crt"}
    variables = {"PGHOST": "127.0.0.1", "PGPORT": port, "PGDATABASE": name, "PGUSER": "postgres"}
    for text, environment, works in [
        (url, {}, True),
        (f"{url}?sslmode=require&keepalives_count=3&target_session_attrs=primary", {}, True),
        (f"{url}?ssl=true&gssencmode=disable&client_encoding=UTF8", {}, True),
        (f"{url}?gssencmode=require", {}, False),
        (url, wrong, False),
        (f"{url}?sslmode=disable", {"PGSSLMODE": "require"}, False),
        (database.url, {"PGSSLMODE": "require"}, False),
        (database.url, {"PGREQUIRESSL": "1"}, False),
        (f"{database.url}?ssl=true", {}, False),
        (f"{database.url}?sslmode=prefer", {"PGSSLMODE": "require"}, True),
        (secure.url_of("plain"), {}, True),
        (secure.url_of("plain") + "?sslmode=require", {}, False),
        (f"{secure.url_of('client')}?{client}", {}, True),
        (
            f"postgresql://postgres@:{port}/{name}?host={secure.server.folder}&sslmode=require",
            {},
            True,
        ),
        (secure.url_of("secret"), {}, False),
        (
            secure.url_of("secret") + "?channel_binding=disable",
            {"PGPASSWORD": f"{PRIVATE}: x"},
            True,
        ),
        (secure.url_of("secret"), {"PGPASSFILE": passwords}, True),
        (
            f"host=127.0.0.1 port = {port} user=secret dbname={name} password='{PRIVATE}: x'",
            {},
            True,
        ),
        ("", variables, True),
        ("service=shop user=postgres", {"PGSERVICEFILE": services}, True),
    ]:
        psql = spawn(program("psql"), "-wc", "SELECT 1", *[text][: bool(text)], **environment)
        process = relay("--status", url=text, **environment)
        assert (psql.wait() == 0, process.wait() == 0) == (works, works), (
            text,
            environment,
            process.messages,
        )
        assert PRIVATE not in process.messages


@pytest.mark.parametrize(
    ("query", "works"),
    [
        ("schema=public&pgbouncer=true&connection_limit=1&pool_timeout=0", True),
        ("supa=base-pooler.x&pool_max_conns=10&search_path=public", True),
        ("sslmode=no-verify", False),
        ("sslaccept=strict&sslmode=prefer", False),
        ("ssl=require", False),
        ("sslcrl=revoked.pem", False),
        ("ssl_mode=require", False),
    ],
)
def test_the_options_of_other_programs_never_weaken_a_demand(query, works, database, relay):
    assert (relay("--status", url=f"{database.url}?{query}").wait() == 0) == works


def test_the_schema_of_a_url_has_the_table(database, queue, relay):
    database.execute('CREATE SCHEMA "Shop"; ALTER TABLE ferry_outbox SET SCHEMA "Shop"')
    database.insert(queue.name, {"payload": 1}, table='"Shop".ferry_outbox')
    relay("--drain", url=f"{database.url}?schema=Shop").succeeds()
    assert queue.payloads() == [1]
