//! Writes the results of a failover with the keys of all releases, so that programs that read
//! `ferry bench --json` keep working. `doubled` repeats `duplicated`, and `repeated` repeats
//! `retried`.

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

use crate::measurement::{Failover, FailoverRound};

impl Serialize for Failover {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self {
            target,
            concurrency,
            median_gap_ms,
            longest_gap_ms,
            acknowledged,
            missing,
            duplicated,
            rounds,
        } = self;
        let mut object = to.serialize_map(None)?;
        object.serialize_entry("target", target)?;
        object.serialize_entry("concurrency", concurrency)?;
        object.serialize_entry("median_gap_ms", median_gap_ms)?;
        object.serialize_entry("longest_gap_ms", longest_gap_ms)?;
        object.serialize_entry("acknowledged", acknowledged)?;
        object.serialize_entry("missing", missing)?;
        object.serialize_entry("duplicated", duplicated)?;
        object.serialize_entry("doubled", duplicated)?;
        object.serialize_entry("rounds", rounds)?;
        object.end()
    }
}

impl Serialize for FailoverRound {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self { longest_gap_ms, acknowledged, missing, duplicated, retried } = self;
        let mut object = to.serialize_map(None)?;
        object.serialize_entry("longest_gap_ms", longest_gap_ms)?;
        object.serialize_entry("acknowledged", acknowledged)?;
        object.serialize_entry("missing", missing)?;
        object.serialize_entry("duplicated", duplicated)?;
        object.serialize_entry("doubled", duplicated)?;
        object.serialize_entry("retried", retried)?;
        object.serialize_entry("repeated", retried)?;
        object.end()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_failover_has_the_keys_of_all_releases() {
        let round = FailoverRound {
            longest_gap_ms: 90.0,
            acknowledged: 10,
            missing: 1,
            duplicated: 2,
            retried: 3,
        };
        let expected = json!({
            "target": "ferry", "concurrency": 16, "median_gap_ms": 90.0, "longest_gap_ms": 90.0,
            "acknowledged": 10, "missing": 1, "duplicated": 2, "doubled": 2,
            "rounds": [{
                "longest_gap_ms": 90.0, "acknowledged": 10, "missing": 1,
                "duplicated": 2, "doubled": 2, "retried": 3, "repeated": 3,
            }],
        });
        assert_eq!(json!(Failover::new("ferry", 16, vec![round])), expected);
    }
}
