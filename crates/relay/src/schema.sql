CREATE TABLE ferry_outbox (
  position    bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id          uuid NOT NULL DEFAULT gen_random_uuid(),
  queue       text,
  body        json NOT NULL,
  traceparent text,
  created_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
  error       text
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = false);
CREATE INDEX ON ferry_outbox (position) WHERE error IS NULL;
