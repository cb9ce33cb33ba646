//! Checks the language of comments and names.
//!
//! The lists contain only words and openers that are never useful. Reviews must find the other
//! problems.

use super::sources;

/// Metaphors and coined nouns, each with the term that a reader would search for.
const BANNED_WORDS: &[(&str, &str)] = &[
    ("bed", "waiter"),
    ("bell", "waker or notification"),
    ("door", "connection, listener or process state"),
    ("doomed", "deleted when unused"),
    ("greeter", "handshake"),
    ("lapsed", "expired"),
    ("likewise", "also, or nothing"),
    ("nominee", "head of the key group"),
    ("relane", "regroup"),
    ("restand", "reindex"),
    ("shelf", "list or store"),
    ("stir", "wake"),
    ("taker", "worker or requester"),
    ("whoever", "the worker, the client or the node"),
];

/// Words that begin indirect questions or references to other comments. A comment should begin with
/// a noun or a verb: "Returns the next task", "The lease that ended last".
const BANNED_OPENERS: &[&str] =
    &["Whether", "What", "Who", "Whose", "Those", "That which", "Likewise", "The same"];

#[test]
fn sources_use_no_banned_word() {
    let mut found = Vec::new();
    for (path, text) in sources() {
        // This file contains the list of banned words.
        if path.ends_with("architecture/language.rs") {
            continue;
        }
        for (number, line) in (1..).zip(text.lines()) {
            for (word, better) in banned_words(line) {
                found.push(format!("{}:{number}: {word} (write {better})", path.display()));
            }
        }
    }
    assert!(found.is_empty(), "{} banned words:\n{}", found.len(), found.join("\n"));
}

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
fn a_banned_word_is_found_in_names_and_comments() {
    let words = |line| banned_words(line).map(|(word, _)| word).collect::<Vec<_>>();
    assert_eq!(
        words("let next_taker = TakerId::new(); // Whoever asks"),
        ["taker", "taker", "whoever"]
    );
    assert_eq!(words("two Doors"), ["door"]);
    assert_eq!(words("an embedded doorway, stirred"), [""; 0]);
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

/// Returns the banned words in a line, including parts of names such as `next_taker` and `TakerId`.
fn banned_words(line: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut words = vec![String::new()];
    let mut was_lower = false;
    for letter in line.chars() {
        if !letter.is_alphabetic() || (letter.is_uppercase() && was_lower) {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut()
            && letter.is_alphabetic()
        {
            word.extend(letter.to_lowercase());
        }
        was_lower = letter.is_lowercase();
    }
    words.into_iter().filter_map(|word| {
        let singular = word.strip_suffix('s').unwrap_or(&word);
        BANNED_WORDS.iter().find(|(banned, _)| *banned == word || *banned == singular).copied()
    })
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
