use std::io::{self, Write};
use std::time::Duration;

pub(crate) use ferry_api::escape_line as escape;
use ferry_api::{PageQuery, escape_lines};
use ferry_client::{Request, Response};
use ferry_types::{Timestamp, limits};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use unicode_width::UnicodeWidthStr;

use crate::document::{Document, fetch, indent, one_line};
use crate::failure::Failure;

const HAS_JSON_FORM: &str = "every document can be written as JSON";

/// Formats a number of tasks: `1 task`, `5 tasks`.
pub(crate) fn tasks(count: u64) -> String {
    counted(count, "task")
}

/// Formats a number of things: `1 queue`, `5 queues`.
pub(crate) fn counted(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

/// Returns the current time by the clock of this machine.
pub(crate) fn now() -> Timestamp {
    let millis = jiff::Timestamp::now().as_millisecond();
    Timestamp::from_millis(u64::try_from(millis).unwrap_or(0))
}

/// Formats a duration in its largest unit: `5s`, `12m`, `3h`, `2d`.
pub(crate) fn age(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..60 => format!("{seconds}s"),
        seconds @ 60..3_600 => format!("{}m", seconds / 60),
        seconds @ 3_600..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Sends a request whose response is empty, and prints `done` to stderr if it succeeds.
pub(crate) async fn confirm(request: Request<()>, done: String) -> Result<(), Failure> {
    request.await?;
    eprintln!("{}", escape(&done));
    Ok(())
}

/// Fetches all pages of a list. `field` names the list in a page.
pub(crate) async fn fetch_pages<P: Response, T: DeserializeOwned + JsonSchema>(
    page: impl Fn(&PageQuery) -> Request<P>,
    field: &str,
) -> Result<Vec<Document<T>>, Failure> {
    let mut query = PageQuery { limit: Some(limits::PAGE_MAX), page_token: None };
    let mut documents = Vec::new();
    loop {
        let page = fetch(page(&query)).await?;
        documents.extend(page.items(field)?);
        query.page_token = page.part::<Option<String>>("next_page_token")?.clone();
        if query.page_token.is_none() {
            return Ok(documents);
        }
    }
}

/// Prints data to stdout, as text or as one JSON document per line. Escapes control characters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    pub(crate) json: bool,
}

impl Output {
    /// Prints a document: with `--json` as JSON, otherwise as formatted by `text`.
    pub(crate) fn show<T: Serialize>(
        self,
        document: &T,
        text: impl FnOnce(&T) -> String,
    ) -> Result<(), Failure> {
        if self.json { self.document(document) } else { self.text(&text(document)) }
    }

    /// Prints a document as JSON: on one line with `--json`, indented otherwise.
    pub(crate) fn show_indented<T>(self, document: &Document<T>) -> Result<(), Failure> {
        self.show(document, |document| indent(document.json()))
    }

    /// Sends a request and prints its response as [`show_indented`](Self::show_indented) does.
    pub(crate) async fn show_response<T: Response>(
        self,
        request: Request<T>,
    ) -> Result<(), Failure> {
        self.show_indented(&fetch(request).await?)
    }

    /// Prints a list: with `--json` as JSON, otherwise as formatted by `text`. Without `--json`, an
    /// empty list prints `none` to stderr.
    pub(crate) fn show_all<T: Serialize>(
        self,
        documents: &[T],
        none: &str,
        text: impl FnOnce(&[T]) -> String,
    ) -> Result<(), Failure> {
        if !self.json {
            if documents.is_empty() {
                eprintln!("{none}");
            }
            return self.text(&text(documents));
        }
        documents.iter().try_for_each(|document| self.document(document))
    }

    /// Fetches all pages of a list and prints them as [`show_all`](Self::show_all) does. `field`
    /// names the list in a page.
    pub(crate) async fn show_pages<P: Response, T: DeserializeOwned + JsonSchema>(
        self,
        page: impl Fn(&PageQuery) -> Request<P>,
        field: &str,
        none: &str,
        text: impl FnOnce(&[Document<T>]) -> String,
    ) -> Result<(), Failure> {
        self.show_all(&fetch_pages(page, field).await?, none, text)
    }

    /// Prints a document as one line of JSON.
    pub(crate) fn document<T: Serialize>(self, document: &T) -> Result<(), Failure> {
        let line = serde_json::to_string(document).expect(HAS_JSON_FORM);
        self.text(&one_line(&line))
    }

    /// Prints a string with exactly one line break at its end, or nothing if it is empty. Its
    /// line feeds and tabs stay, so a user's text outside of a [`Table`] needs [`escape`].
    pub(crate) fn text(self, text: &str) -> Result<(), Failure> {
        if text.is_empty() {
            return Ok(());
        }
        let mut stdout = io::stdout().lock();
        writeln!(stdout, "{}", escape_lines(text.trim_end_matches('\n')))?;
        Ok(stdout.flush()?)
    }
}

/// A table with headings and aligned columns.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(headings: &[&str]) -> Self {
        Self { rows: vec![headings.iter().map(|heading| (*heading).to_owned()).collect()] }
    }

    /// Adds a row. Empty cells are shown as a dash, and control characters are escaped.
    pub(crate) fn row(&mut self, cells: Vec<String>) {
        let dash = |cell: String| {
            if cell.is_empty() { "-".to_owned() } else { escape(&cell).into_owned() }
        };
        self.rows.push(cells.into_iter().map(dash).collect());
    }

    /// Formats the table. Returns an empty string if it has no rows below the headings.
    pub(crate) fn into_text(self) -> String {
        self.into_part(&mut Vec::new())
    }

    /// Formats a part of a long table. `widths` are those of the columns in the previous part. The
    /// first part, which has none, starts with the headings.
    pub(crate) fn into_part(mut self, widths: &mut Vec<usize>) -> String {
        if self.rows.len() == 1 {
            return String::new();
        }
        if widths.is_empty() {
            widths.resize(self.rows[0].len(), 0);
        } else {
            self.rows.remove(0);
        }
        for row in &self.rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = (*width).max(cell.width());
            }
        }
        let mut text = String::new();
        for row in &self.rows {
            let cells = row.iter().zip(&*widths).map(|(cell, &width)| padded(cell, width));
            let line = cells.collect::<Vec<_>>().join("  ");
            text.push_str(&fit_terminal(line.trim_end()));
            text.push('\n');
        }
        text
    }
}

/// Shortens a line to the width of the terminal, if stdout is one.
pub(crate) fn fit_terminal(line: &str) -> String {
    let size = terminal_size::terminal_size_of(io::stdout());
    fit(line, size.map_or(usize::MAX, |(width, _)| width.0.into()))
}

/// Shortens a line to a number of terminal columns. Some characters take two columns.
fn fit(line: &str, columns: usize) -> String {
    if line.width() <= columns {
        return line.to_owned();
    }
    let ends: Vec<usize> = line.char_indices().map(|(index, _)| index).collect();
    let fitting = ends.partition_point(|end| line[..*end].width() < columns);
    format!("{}…", &line[..ends[fitting.saturating_sub(1)]])
}

/// Appends spaces until a cell takes a number of terminal columns.
fn padded(cell: &str, columns: usize) -> String {
    format!("{cell}{}", " ".repeat(columns.saturating_sub(cell.width())))
}

/// Returns the beginning of a text, followed by an ellipsis if the text is too long.
pub(crate) fn shorten(text: &str, characters_max: usize) -> String {
    if text.chars().count() <= characters_max {
        return text.to_owned();
    }
    text.chars().take(characters_max.saturating_sub(1)).chain(['…']).collect()
}

/// Formats an optional value as a cell, which is empty for `None`.
pub(crate) fn cell(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["ID", "STATE"]);
        table.row(vec!["t1000".to_owned(), String::new()]);
        assert_eq!(table.into_text(), "ID     STATE\nt1000  -\n");
        assert_eq!(Table::new(&["ID"]).into_text(), "");
        let mut widths = vec![5, 1];
        let mut next_part = Table::new(&["ID", "STATE"]);
        next_part.row(vec!["t2".to_owned(), "ready".to_owned()]);
        assert_eq!(next_part.into_part(&mut widths), "t2     ready\n");
    }

    #[test]
    fn wide_and_escaped_characters_stay_aligned() {
        let mut table = Table::new(&["TYPE", "N"]);
        for cell in ["日本語", "👩\u{200d}💻", "e\u{301}", "a\nb"] {
            table.row(vec![cell.to_owned(), "1".to_owned()]);
        }
        let expected = "TYPE    N\n日本語  1\n👩\u{200d}💻      1\ne\u{301}       1\na\\nb    1\n";
        assert_eq!(table.into_text(), expected);
    }

    #[test]
    fn lines_are_shortened_to_columns() {
        let fitted = [0, 1, 4, 5, 6].map(|columns| fit("日本語", columns));
        assert_eq!(fitted, ["…", "…", "日…", "日本…", "日本語"]);
    }
}
