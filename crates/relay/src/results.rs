//! Stores the results of a pass in the table.

use tokio_postgres::types::{ToSql, Type};

use crate::connection::Connection;
use crate::database::FINGERPRINT;
use crate::row::{Remainder, RowId};
use crate::{DatabaseError, Table};

impl Connection {
    pub(crate) async fn delete(&self, table: &Table, rows: &[RowId]) -> Result<(), DatabaseError> {
        if rows.is_empty() {
            return Ok(());
        }
        let (positions, fingerprints) = columns(rows.iter());
        let deleted = self
            .client
            .execute_typed(
                &format!("DELETE {}", source(table)),
                &[(&positions, Type::INT8_ARRAY), (&fingerprints, Type::INT8_ARRAY)],
            )
            .await?;
        if deleted < rows.len() as u64 {
            self.check_none_waits(table, &positions, &fingerprints, "deleted").await?;
        }
        Ok(())
    }

    /// Also gives the rows new ids, because the cluster has stored the responses for the old ones.
    /// If a foreign key or a trigger forbids that, a retry fails until the cluster forgets them.
    pub(crate) async fn store_remainders(
        &self,
        table: &Table,
        rows: &[Remainder],
    ) -> Result<(), DatabaseError> {
        if rows.is_empty() {
            return Ok(());
        }
        let (positions, fingerprints) = columns(rows.iter().map(|row| &row.id));
        let (bodies, errors): (Vec<_>, Vec<_>) =
            rows.iter().map(|row| (&row.body, ascii(&row.error))).unzip();
        let values: [(&(dyn ToSql + Sync), _); _] = [
            (&positions, Type::INT8_ARRAY),
            (&fingerprints, Type::INT8_ARRAY),
            (&bodies, Type::TEXT_ARRAY),
            (&errors, Type::TEXT_ARRAY),
        ];
        // Without `ANY`, the planner would hash the whole table.
        let update = |more: &str| {
            format!(
                "UPDATE {} AS outbox SET body = part.body::json, error = part.error {more}
                 FROM unnest($1, $2, $3, $4) AS part (position, fingerprint, body, error)
                 WHERE outbox.position = ANY ($1) AND outbox.position = part.position
                   AND {FINGERPRINT} = part.fingerprint",
                table.sql()
            )
        };
        self.client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT old_ids").await?;
        if self.client.execute_typed(&update(", id = gen_random_uuid()"), &values).await.is_err() {
            self.client.batch_execute("ROLLBACK TO old_ids").await?;
        }
        // Finds only the rows that have kept their ids.
        self.client.execute_typed(&update(""), &values).await?;
        self.check_none_waits(table, &positions, &fingerprints, "changed").await
    }

    /// Fails if one of these rows would be sent again.
    async fn check_none_waits(
        &self,
        table: &Table,
        positions: &[i64],
        fingerprints: &[i64],
        verb: &str,
    ) -> Result<(), DatabaseError> {
        let waiting = self
            .client
            .query_typed(
                &format!("SELECT 1 {} AND error IS NULL", source(table)),
                &[(&positions, Type::INT8_ARRAY), (&fingerprints, Type::INT8_ARRAY)],
            )
            .await?;
        match waiting.is_empty() {
            true => Ok(()),
            false => {
                Err(format!("a trigger or rule keeps rows of {table} from being {verb}").into())
            }
        }
    }

    pub(crate) async fn set_errors(
        &self,
        table: &Table,
        rows: &[(i64, String)],
    ) -> Result<(), DatabaseError> {
        if !rows.is_empty() {
            let (positions, errors): (Vec<_>, Vec<_>) =
                rows.iter().map(|it| (it.0, ascii(&it.1))).unzip();
            let query = format!(
                "UPDATE {} SET error = $2[array_position($1, position::int8)] WHERE position = ANY ($1)",
                table.sql()
            );
            self.client
                .execute_typed(
                    &query,
                    &[(&positions, Type::INT8_ARRAY), (&errors, Type::TEXT_ARRAY)],
                )
                .await?;
        }
        Ok(())
    }
}

fn columns<'a>(rows: impl Iterator<Item = &'a RowId>) -> (Vec<i64>, Vec<i64>) {
    rows.map(|row| (row.position, row.fingerprint)).unzip()
}

/// Returns the clauses that select rows by their [`columns`].
fn source(table: &Table) -> String {
    format!("FROM {} AS outbox WHERE position = ANY ($1) AND {FINGERPRINT} = ANY ($2)", table.sql())
}

/// An error can quote characters that the encoding of the database lacks.
fn ascii(text: &str) -> String {
    let escape = |it: char| {
        if matches!(it, ' '..='~') { it.into() } else { it.escape_default().to_string() }
    };
    text.chars().map(escape).collect()
}
