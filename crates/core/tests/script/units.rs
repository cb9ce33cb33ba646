//! Prints ids and times.

pub(super) fn list(ids: &[u64]) -> String {
    ids.iter().map(|id| format!("t{id}")).collect::<Vec<_>>().join(",")
}

pub(super) fn id_range(first: u64, last: u64) -> String {
    if first == last { format!("t{first}") } else { format!("t{first}..t{last}") }
}

pub(super) fn time(millis: u64) -> String {
    if millis.is_multiple_of(1_000) {
        format!("{}s", millis / 1_000)
    } else {
        format!("{millis}ms")
    }
}
