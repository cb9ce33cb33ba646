//! Stores the results of a pass in the table.

use tokio_postgres::types::{ToSql, Type};

use crate::connection::Connection;
use crate::database::FINGERPRINT;
use crate::row::RowId;
use crate::{DatabaseError, Table};

impl Connection {
    pub(crate) async fn delete(&self, table: &Table, rows: &[RowId]) -> Result<(), DatabaseError> {
        if rows.is_empty() {
            return Ok(());
        }
        let (positions, fingerprints): (Vec<_>, Vec<_>) =
            rows.iter().map(|row| (row.position, row.fingerprint)).unzip();
        let values: [(&(dyn ToSql + Sync), _); _] =
            [(&positions, Type::INT8_ARRAY), (&fingerprints, Type::INT8_ARRAY)];
        let deleted =
            self.client.execute_typed(&format!("DELETE {}", source(table)), &values).await?;
        if deleted < rows.len() as u64 {
            let waiting = format!("SELECT 1 {} AND error IS NULL", source(table));
            if !self.client.query_typed(&waiting, &values).await?.is_empty() {
                return Err(
                    format!("a trigger or rule keeps rows of {table} from being deleted").into()
                );
            }
        }
        Ok(())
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

/// Returns the clauses that select rows by their positions and fingerprints.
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
