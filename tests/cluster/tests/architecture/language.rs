//! Checks how comments begin. Reviews must find the other problems of language.

use super::sources;

/// Words that begin indirect questions or references to other comments. A comment should begin with
/// a noun or a verb: "Returns the next task", "The lease that ended last".
const BANNED_OPENERS: &[&str] =
    &["Whether", "What", "Who", "Whose", "Those", "That which", "Likewise", "The same"];

#[test]
fn comments_begin_with_a_noun_or_a_verb() {
    let mut found = Vec::new();
    for (path, text) in sources() {
        for (number, comment) in comments(&text) {
            if has_banned_opener(comment) {
                found.push(format!("{}:{number}: {comment}", path.display()));
            }
        }
    }
    assert!(found.is_empty(), "{} comments:\n{}", found.len(), found.join("\n"));
}

#[test]
fn a_banned_opener_is_found_at_the_start_of_a_comment_only() {
    let text = [
        "/// Whether it is due.",
        "/// What follows.",
        "fn due() {} // Who knows",
        "    # The same.",
        "x = 1",
        "\"\"\"Those.",
    ]
    .join("\n");
    let found: Vec<_> = comments(&text).filter(|(_, text)| has_banned_opener(text)).collect();
    assert_eq!(found, [(1, "Whether it is due."), (4, "The same."), (6, "Those.")]);
    assert!(!has_banned_opener("Whatever") && !has_banned_opener("The samples"));
}

/// Returns the first line of each comment and Python docstring, with its line number.
fn comments(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let markers = ["//!", "///", "//", "\"\"\"", "# "];
    let mut in_comment = false;
    (1..).zip(text.lines()).filter_map(move |(number, line)| {
        let line = line.trim_start();
        let comment = markers.iter().find_map(|marker| line.strip_prefix(marker));
        let is_first = !std::mem::replace(&mut in_comment, comment.is_some());
        comment.filter(|_| is_first).map(|comment| (number, comment.trim_start()))
    })
}

fn has_banned_opener(comment: &str) -> bool {
    let rests = BANNED_OPENERS.iter().filter_map(|opener| comment.strip_prefix(opener));
    rests.into_iter().any(|rest| !rest.starts_with(char::is_alphanumeric))
}
