-- The table as it was first released, with rows that every later relay must read. Never change this file.
CREATE TABLE ferry_outbox (
  position    bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id          uuid NOT NULL DEFAULT gen_random_uuid(),
  queue       text,
  body        json NOT NULL,
  traceparent text,
  created_at  timestamptz NOT NULL DEFAULT now(),
  error       text
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000, vacuum_truncate = false);
CREATE INDEX ON ferry_outbox (position) WHERE error IS NULL;

INSERT INTO ferry_outbox (queue, body) VALUES
  ('QUEUE', '{"payload": "plain"}'),
  ('QUEUE', '{"payload_base64": "AP8="}'),
  ('QUEUE', '{"tasks": [{"payload": "first"}, {"payload": "second"}]}'),
  (NULL, '{"tasks": [{"ref": "a", "queue": "QUEUE", "payload": "parent"},
                     {"ref": "b", "queue": "QUEUE", "payload": "child", "depends_on": ["a"]}]}');
INSERT INTO ferry_outbox (id, queue, body, traceparent) VALUES
  ('5f0c1d52-7a43-4b8e-9c16-2e8d3b6a90f4', 'QUEUE',
   '{"payload": "full", "type": "mail", "key": "k", "priority": 7, "max_attempts": 3, "labels": {"team": "a"},
     "unique": {"key": "u"}, "run_at": "2026-01-01T00:00:00Z"}',
   '00-a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1-b2b2b2b2b2b2b2b2-01');
INSERT INTO ferry_outbox (queue, body, error) VALUES ('QUEUE', '{"payload": "failed"}', 'rejected');
