//! Reads the table in transactions. Only a checked [`Table`] and constants become a part of statements.

use std::collections::BTreeMap;
use std::time::Duration;

use ferry_types::limits::BODY_BYTES_MAX;
use serde::Serialize;
use tokio::time::{Instant, timeout};
use tokio_postgres::types::Type;

use crate::connection::Connection;
use crate::holds::Holds;
use crate::row::{Row, RowId, Write};
use crate::{DatabaseError, Table, UrlSource};

/// Time after which the database takes the lock from a silent relay, and a relay gives up on a
/// silent database.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(15);
const PAGE_ROWS: usize = 1_000;
/// Size of the bodies after which a page ends.
const PAGE_BYTES: i64 = 4 << 20;
/// The first half of the advisory lock; the second is the table. Relays of all releases share it.
const LOCK_CLASS: i32 = i32::from_be_bytes(*b"ferr");
/// The expression for [`RowId::fingerprint`].
pub(crate) const FINGERPRINT: &str =
    "hashtextextended(concat(outbox.id, ' ', outbox.queue, ' ', outbox.body), 0)";

/// The oldest rows that are not held.
#[derive(Default)]
pub(crate) struct Page {
    pub(crate) rows: Vec<Row>,
    /// True if more rows may follow.
    pub(crate) is_full: bool,
}

/// The content of an outbox table.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Status {
    pub waiting: u64,
    /// The age of the oldest waiting row, or 0.
    pub oldest_age_ms: u64,
    /// The number of rows with an error.
    pub failed: u64,
}

/// Counts the rows of a table.
///
/// # Errors
/// The table cannot be read.
pub async fn status(url: &UrlSource, table: &Table) -> Result<Status, DatabaseError> {
    let query = format!(
        "SELECT count(*) - count(error),
                greatest(0, 1000 * extract(epoch FROM now() - min(created_at)
                  FILTER (WHERE error IS NULL AND isfinite(created_at))))::int8,
                count(error)
         FROM {}",
        table.sql()
    );
    let connection = url.connect().await?;
    in_time(async {
        connection.client.batch_execute("BEGIN; SET LOCAL row_security = off").await?;
        connection.set_search_path().await?;
        let row = connection.client.query_typed_one(&query, &[]).await?;
        connection.commit().await?;
        let number = |column: usize| row.try_get(column).map(i64::unsigned_abs);
        Ok(Status { waiting: number(0)?, oldest_age_ms: number(1)?, failed: number(2)? })
    })
    .await
}

/// Limits the time of statements. A late result is dropped too: if this process was frozen, another
/// relay has sent its rows.
pub(crate) async fn in_time<T>(
    work: impl Future<Output = Result<T, DatabaseError>>,
) -> Result<T, DatabaseError> {
    let start = Instant::now();
    let result = timeout(SILENCE_MAX, work).await.ok().filter(|_| start.elapsed() < SILENCE_MAX);
    result.unwrap_or_else(|| {
        let message =
            format!("the database has not answered within {} seconds", SILENCE_MAX.as_secs());
        Err(DatabaseError { message, is_temporary: true })
    })
}

impl Connection {
    pub(crate) async fn begin(&self) -> Result<(), DatabaseError> {
        let silence = SILENCE_MAX.as_millis();
        // A session is not idle while it sends rows to a frozen relay, hence the timeout of TCP.
        // Row security would hide rows without an error. The statistics of an outbox mostly describe
        // an empty table, for which the planner would use no index.
        let statements = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED, READ WRITE;
             SET LOCAL idle_in_transaction_session_timeout = {silence};
             SET LOCAL tcp_user_timeout = {silence};
             SET LOCAL statement_timeout = {silence};
             SET LOCAL lock_timeout = '5s';
             SET LOCAL row_security = off;
             SET LOCAL enable_seqscan = off;
             SET LOCAL enable_bitmapscan = off;
             SET LOCAL jit = off"
        );
        self.client.batch_execute(&statements).await?;
        self.set_search_path().await
    }

    async fn set_search_path(&self) -> Result<(), DatabaseError> {
        if let Some(path) = &self.search_path {
            let query = "SELECT set_config('search_path', concat_ws(',', $1, nullif(current_setting('search_path'), '')), true)";
            self.client.query_typed(query, &[(path, Type::TEXT)]).await?;
        }
        Ok(())
    }

    pub(crate) async fn commit(&self) -> Result<(), DatabaseError> {
        Ok(self.client.batch_execute("COMMIT").await?)
    }

    /// Returns false if another relay has the lock. Also checks that rows can be deleted, before any
    /// is sent.
    pub(crate) async fn lock(&self, table: &Table) -> Result<bool, DatabaseError> {
        let query = format!(
            "SELECT pg_try_advisory_xact_lock({LOCK_CLASS}, $1::regclass::oid::int4),
                    has_table_privilege($1, 'DELETE') AND has_table_privilege($1, 'UPDATE')"
        );
        let row = self.client.query_typed_one(&query, &[(&table.sql(), Type::TEXT)]).await?;
        match row.try_get(1)? {
            true => Ok(row.try_get(0)?),
            false => Err(format!(
                "permission denied: the role needs SELECT, UPDATE and DELETE on {table}"
            )
            .into()),
        }
    }

    pub(crate) async fn read(&self, table: &Table, holds: &Holds) -> Result<Page, DatabaseError> {
        // The recursion stops at the limit of the bytes, while a window would unpack all bodies.
        // Texts travel as bytes, because one invalid text in SQL_ASCII would fail the whole query.
        let query = format!(
            "WITH RECURSIVE {PAGE} (number, bytes, position, version, fingerprint, id, queue, body, traceparent, age_ms) AS (
               SELECT 0, 0::int8, '{}'::int8, '', 0::int8, '', ''::bytea, ''::bytea, ''::bytea, 0::int8
               UNION ALL
               SELECT number + 1, bytes + coalesce(length(next.body), 0), next.*
               FROM {PAGE} AS page, LATERAL (
                 SELECT outbox.position::int8, ctid::text, {FINGERPRINT}, outbox.id::text,
                        convert_to(left(outbox.queue, 512), {ENCODING}),
                        substr(convert_to(outbox.body::text, {ENCODING}), 1, {BODY_BYTES_MAX} + 1) AS body,
                        convert_to(left(outbox.traceparent, 512), {ENCODING}),
                        CASE WHEN isfinite(created_at)
                          THEN greatest(0, 1000 * extract(epoch FROM clock_timestamp() - created_at))
                          ELSE 0 END::int8
                 FROM {} AS outbox
                 WHERE position > page.position AND error IS NULL
                   AND coalesce(queue, '') <> ALL ($1) AND position <> ALL ($2)
                 ORDER BY outbox.position LIMIT 1
               ) AS next
               WHERE number < {PAGE_ROWS} AND bytes < {PAGE_BYTES}
             )
             SELECT * FROM {PAGE} WHERE number > 0",
            i64::MIN,
            table.sql(),
            // No table can have this name.
            PAGE = r#""the page""#,
            ENCODING = "(SELECT CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN 'SQL_ASCII' ELSE 'UTF8' END::name)",
        );
        let (queues, positions) = holds.skipped();
        let mut page = Page::default();
        let rows = self
            .client
            .query_typed(&query, &[(&queues, Type::TEXT_ARRAY), (&positions, Type::INT8_ARRAY)])
            .await?;
        let versions = self.lock_rows(table, &rows).await?;
        for row in rows {
            let bytes = |column: &str| row.try_get::<_, Option<&[u8]>>(column);
            let uuid = row.try_get::<_, Option<&str>>("id")?.unwrap_or_default();
            let id = RowId {
                position: row.try_get("position")?,
                fingerprint: row.try_get("fingerprint")?,
            };
            let is_busy = versions.get(&id.position) != Some(&row.try_get("version")?);
            let write = Write::new(
                uuid,
                bytes("queue")?,
                bytes("body")?.unwrap_or_default(),
                bytes("traceparent")?,
                Duration::from_millis(row.try_get::<_, i64>("age_ms")?.unsigned_abs()),
            );
            page.rows.push(Row { id, write, is_busy });
            page.is_full |=
                page.rows.len() == PAGE_ROWS || row.try_get::<_, i64>("bytes")? >= PAGE_BYTES;
        }
        page.rows.sort_by_key(|row| row.id.position);
        Ok(page)
    }

    /// Keeps others from changing rows while they are sent. Returns the versions of the rows that
    /// were free, by position.
    async fn lock_rows(
        &self,
        table: &Table,
        rows: &[tokio_postgres::Row],
    ) -> Result<BTreeMap<i64, String>, tokio_postgres::Error> {
        if rows.is_empty() {
            return Ok(BTreeMap::new());
        }
        let positions =
            rows.iter().map(|row| row.try_get("position")).collect::<Result<Vec<i64>, _>>()?;
        let query = format!(
            "SELECT position::int8, ctid::text FROM {} WHERE position = ANY ($1) FOR UPDATE SKIP LOCKED",
            table.sql()
        );
        let locked = self.client.query_typed(&query, &[(&positions, Type::INT8_ARRAY)]).await?;
        locked.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect()
    }
}
