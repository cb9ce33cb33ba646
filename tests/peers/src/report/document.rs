//! Writes the results into the page of the benchmarks: the main rows to its first table, and the
//! others below.

use std::fs;
use std::path::Path;

use ferry_bench::RequestError;

const MAIN_ROWS: [&str; 9] = [
    "enqueue C = 1, p50 ms",
    "enqueue C = 64, tasks/s",
    "enqueue C = 256, tasks/s",
    "enqueue C = 64 through one client, tasks/s",
    "enqueue C = 256 through one client, tasks/s",
    "drain C = 16 by 100, tasks/s",
    "mixed at 1,000 tasks/s, p99 ms",
    "leader killed: longest gap, ms",
    "leader frozen: longest gap, ms",
];

/// Replaces the content between the markers in a Markdown file.
pub(crate) fn replace_in_document(path: &Path, text: &str) -> Result<(), RequestError> {
    let fail = |error: &str| RequestError::new(format!("{}: {error}", path.display()));
    let old = fs::read_to_string(path).map_err(|error| fail(&error.to_string()))?;
    let new = replace_results(&old, text).ok_or_else(|| fail("the markers are missing"))?;
    fs::write(path, new).map_err(|error| fail(&error.to_string()))
}

fn replace_results(page: &str, text: &str) -> Option<String> {
    let is_main =
        |line: &&str| line.split('|').nth(1).is_some_and(|it| MAIN_ROWS.contains(&it.trim()));
    let (main, others): (Vec<_>, Vec<_>) = text.lines().partition(is_main);
    let head: Vec<_> = text.lines().filter(|line| line.starts_with('|')).take(2).collect();
    // The columns with ratios come last, and are left out.
    let columns = head.first()?.split_inclusive('|').filter(|cell| !cell.contains(" / ")).count();
    let shorten = |row: &&str| String::from_iter(row.split_inclusive('|').take(columns));
    let main: Vec<_> = head.iter().chain(&main).map(shorten).collect();
    let page = replace_between_markers(page, "main", &main.join("\n"))?;
    replace_between_markers(&page, "peers", &others.join("\n"))
}

fn replace_between_markers(page: &str, name: &str, text: &str) -> Option<String> {
    let [begin, end] = ["begin", "end"].map(|place| format!("<!-- {name}: {place} -->"));
    let (before, rest) = page.split_once(&begin)?;
    let (_, after) = rest.split_once(&end)?;
    Some(format!("{before}{begin}\n{}\n{end}{after}", text.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_between_the_markers_is_replaced() {
        let page = |main: &str, others: &str| {
            format!(
                "a\n<!-- main: begin -->\n{main}\n<!-- main: end -->\nb\n\
                 <!-- peers: begin -->\n{others}\n<!-- peers: end -->\nc\n"
            )
        };
        let others = "- note\n\n|  | A | B | A / B |\n|-|-|-|-|\n| other | 1 | 1 | 1 |";
        let text = format!("{others}\n| {} | 6 | 3 | 2 |\n", MAIN_ROWS[0]);
        let main = format!("|  | A | B |\n|-|-|-|\n| {} | 6 | 3 |", MAIN_ROWS[0]);
        assert_eq!(replace_results(&page("old", "old"), &text), Some(page(&main, others)));
        assert_eq!(replace_results("no markers", &text), None);
    }

    #[test]
    fn the_main_rows_exist() {
        assert!(
            MAIN_ROWS.iter().all(|title| super::super::ROWS.iter().any(|row| row.title == *title))
        );
    }
}
