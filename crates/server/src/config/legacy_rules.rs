//! Rules of earlier releases that contradict those of later ones.
//!
//! A request does not show which of the two its program expects, so the operator chooses. The rules
//! change only the commands that a node proposes and its responses, never what an entry does.

/// The value of the setting `legacy_rules`.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LegacyRules {
    /// The result of a dead letter is that of the workers of its dead-letter queue.
    pub(crate) dead_letter_results: bool,
    /// A move back needs no permission for its targets.
    pub(crate) move_back: bool,
    /// Whoever may move or import a task may do so with its records.
    pub(crate) move_records: bool,
    /// Deleting tasks frees their unique keys.
    pub(crate) unique_keys: bool,
    /// Metrics count SQS requests as `other`.
    pub(crate) sqs_route: bool,
    pub(crate) sqs: ferry_sqs::LegacyRules,
}

impl LegacyRules {
    /// Parses names that are separated by commas. Returns `None` if one is unknown.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut rules = Self::default();
        for given in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let (_, is_on) = rules.by_name().into_iter().find(|(name, _)| *name == given)?;
            *is_on = true;
        }
        Some(rules)
    }

    pub(super) fn names() -> String {
        Self::default().by_name().map(|(name, _)| name).join(", ")
    }

    const fn by_name(&mut self) -> [(&'static str, &mut bool); 9] {
        [
            ("dead_letter_results", &mut self.dead_letter_results),
            ("move_back", &mut self.move_back),
            ("move_records", &mut self.move_records),
            ("sqs_counts", &mut self.sqs.counts),
            ("sqs_order", &mut self.sqs.order),
            ("sqs_route", &mut self.sqs_route),
            ("sqs_times", &mut self.sqs.times),
            ("sqs_traces", &mut self.sqs.traces),
            ("unique_keys", &mut self.unique_keys),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_names_are_accepted() {
        let rules = LegacyRules::parse("move_back, sqs_times").expect("the names are known");
        assert!(rules.move_back && rules.sqs.times && !rules.unique_keys);
        assert!(LegacyRules::parse("").is_some());
        assert!(LegacyRules::parse("move_back, sqs").is_none());
    }
}
