"""Creates the table that `ferry relay --print-schema` describes."""

from typing import Any

from django.db import migrations

SCHEMA = """
CREATE TABLE ferry_outbox (
  position    bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id          uuid NOT NULL DEFAULT gen_random_uuid(),
  queue       text,
  body        json NOT NULL,
  traceparent text,
  created_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
  error       text
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000,
  vacuum_truncate = false);
CREATE INDEX ON ferry_outbox (position) WHERE error IS NULL;
"""


class RunOnPostgres(migrations.RunSQL):  # type: ignore[misc]
    """Leaves out other databases, such as SQLite in the tests of a project."""

    def database_forwards(self, app_label: str, schema_editor: Any, *states: Any) -> None:
        """Runs the SQL."""
        if schema_editor.connection.vendor == "postgresql":
            super().database_forwards(app_label, schema_editor, *states)

    def database_backwards(self, app_label: str, schema_editor: Any, *states: Any) -> None:
        """Runs the reverse SQL."""
        if schema_editor.connection.vendor == "postgresql":
            super().database_backwards(app_label, schema_editor, *states)


class Migration(migrations.Migration):  # type: ignore[misc]
    """The table has no model, because Django's JSONField would make its body `jsonb`."""

    initial = True
    operations = (RunOnPostgres(SCHEMA.strip(), "DROP TABLE ferry_outbox"),)
