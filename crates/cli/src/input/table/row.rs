//! Splits a row into cells, as RFC 4180 describes. The `csv` crate is not used because it accepts
//! any quoting by design: after a quote that is not closed, it joins rows without an error.

use std::io::BufRead;

use ferry_types::limits::PAYLOAD_BYTES_MAX;

use crate::input::format::too_large;
use crate::input::{Lines, ReadError};

/// Reads the row that begins in the current line. Spaces outside of quotes are dropped.
pub(super) fn read_row(
    lines: &mut Lines<impl BufRead>,
    separators: &[char],
) -> Result<Vec<String>, ReadError> {
    let first_line = lines.number();
    let is_padding = |letter: char| letter == ' ' && !separators.contains(&letter);
    let mut cells = Vec::new();
    // The offset in the current line, and the bytes of the row in earlier lines.
    let (mut offset, mut bytes) = (0, 0);
    let mut line = lines.text()?.to_owned();
    loop {
        let start = line.len() - line[offset..].trim_start_matches(is_padding).len();
        let mut quoted = None;
        if line[start..].starts_with('"') {
            let (mut cell, opened_in) = (String::new(), lines.number());
            offset = start + 1;
            while !take_quoted(&line, &mut offset, &mut cell) {
                bytes += line.len() + 1;
                if bytes > PAYLOAD_BYTES_MAX {
                    let what = format!("a quote is not closed, or {}", too_large());
                    return Err(ReadError::at(first_line, what));
                }
                if !lines.next()? {
                    return Err(ReadError::at(opened_in, "a quote is not closed"));
                }
                cell.push('\n');
                lines.text()?.clone_into(&mut line);
                offset = 0;
            }
            let rest = line[offset..].trim_start_matches(is_padding);
            if rest.is_empty() || rest.starts_with(separators) {
                quoted = Some(cell);
            } else if separators == ['\t'] && lines.number() == opened_in {
                // Databases write TSV without quoting, so a value may begin with a quotation.
                offset = start;
            } else {
                let advice = "close each quote, and write \"\" for a quote within a value";
                return Err(ReadError::at(opened_in, format!("text follows a quote; {advice}")));
            }
        }
        let rest = &line[offset..];
        let (cell, after) =
            rest.split_once(separators).map_or((rest, None), |it| (it.0, Some(it.1)));
        cells.push(quoted.unwrap_or_else(|| cell.trim_matches(is_padding).to_owned()));
        let Some(after) = after else { return Ok(cells) };
        offset = line.len() - after.len();
    }
}

/// Appends the text from `offset` up to the closing quote to `cell`, and moves behind that quote.
/// Returns false if the line ends first.
fn take_quoted(line: &str, offset: &mut usize, cell: &mut String) -> bool {
    while let Some((text, after)) = line[*offset..].split_once('"') {
        cell.push_str(text);
        *offset += text.len() + 1;
        if !after.starts_with('"') {
            return true;
        }
        cell.push('"');
        *offset += 1;
    }
    cell.push_str(&line[*offset..]);
    false
}
