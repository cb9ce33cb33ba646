use std::collections::BTreeMap;
use std::fmt::Debug;

use super::*;

const HOUR: u64 = 3_600_000;

/// Checks that each text is refused with a reason that contains the given words.
fn assert_refused<T: Debug>(parse: fn(&str) -> Result<T, InvalidValue>, cases: &[(&str, &str)]) {
    for (text, words) in cases {
        let reason = parse(text).expect_err(text).to_string();
        assert!(reason.contains(words), "{text}: {reason}");
    }
}

#[test]
fn durations_have_many_spellings() {
    for (millis, texts) in [
        (48 * HOUR, &["2d", "2 days", "2D", "P2D", " 48h "][..]),
        (90 * 60_000, &["1.5h", "1h30m", "1h 30m", "90 min", "90 Minutes", "PT90M", "01:30:00"]),
        (168 * HOUR, &["1 week", "1w", "7d"]),
        (36 * HOUR, &["1.5d", "1.5 days", "1d 12h"]),
        (84 * HOUR, &["0.5w", ".5 weeks"]),
        (8_640_000, &["0.1d"]),
        (200, &["200ms", "0.2s", ".2s"]),
        (0, &["0s", "0"]),
    ] {
        for text in texts {
            assert_eq!(parse_duration(text), Ok(millis), "{text}");
        }
    }
    for millis in [0, 1, 1_500, 90_000, HOUR, 240 * HOUR, u64::from(u32::MAX)] {
        assert_eq!(parse_duration(&format_duration(millis)), Ok(millis));
    }
    assert_refused(
        parse_duration,
        &[
            ("5", "a unit, as in 5s, 5m or 5h"),
            ("-2d", "negative"),
            ("5m ago", "negative"),
            ("1 month", "use days"),
            ("1.5y", "use days"),
            ("1M", "M can mean months"),
            ("99999999999999999999d", "too long"),
            ("soon", "such as 30s"),
            ("5x", "such as 30s"),
            ("d", "such as 30s"),
            ("", "such as 30s"),
        ],
    );
}

#[test]
fn sizes_are_decimal_or_binary() {
    for (text, bytes) in [
        ("10MB", 10_000_000),
        ("10mb", 10_000_000),
        ("10MiB", 10 << 20),
        ("1.5 GB", 1_500_000_000),
        ("4.35kB", 4_350),
        (".5KiB", 512),
        ("0.1KiB", 102),
        ("0", 0),
        ("+7", 7),
        ("12 bytes", 12),
        ("18446744073709551615", u64::MAX),
    ] {
        assert_eq!(parse_size(text), Ok(bytes), "{text}");
        assert_eq!(parse_size(&format_size(bytes)), Ok(bytes));
    }
    assert_eq!([10_000_000, 1 << 30, 1_001].map(format_size), ["10MB", "1GiB", "1001B"]);
    assert_refused(
        parse_size,
        &[
            ("10M", "10MB for powers of 1000, or 10MiB"),
            ("1.5", "whole number"),
            ("20000000TB", "too large"),
            ("1,5MB", "such as"),
            ("1.2.3MB", "such as"),
            ("-1", "such as"),
            ("MB", "such as"),
        ],
    );
}

#[test]
fn rates_are_exact() {
    for (text, fraction, shown) in [
        ("5/s", (5, 1), "5/s"),
        ("2.5", (5, 2), "2.5/s"),
        ("1e3", (1_000, 1), "1000/s"),
        ("0.123", (123, 1_000), "0.123/s"),
        ("100/m", (5, 3), "100/m"),
        ("100 / min", (5, 3), "100/m"),
        ("1/h", (1, 3_600), "1/h"),
        ("1 per hour", (1, 3_600), "1/h"),
        ("1000/day", (5, 432), "1000/d"),
        ("1/10m", (1, 600), "6/h"),
        ("1/7m", (1, 420), "1/7m"),
        ("1/week", (1, 604_800), "1/7d"),
        ("1/365d", (1, 31_536_000), "1/365d"),
        ("1/300ms", (10, 3), "200/m"),
        ("1000000", (1_000_000, 1), "1000000/s"),
    ] {
        let rate: Frequency = text.parse().expect(text);
        assert_eq!(((rate.count(), rate.seconds()), rate.to_string().as_str()), (fraction, shown));
        assert_eq!(shown.parse(), Ok(rate));
    }
    assert_refused(
        str::parse::<Frequency>,
        &[
            ("0/m", "greater than 0"),
            ("-1", "greater than 0"),
            ("1/0s", "at least 1ms"),
            ("1/2000d", "at least 0.00000001/s"),
            ("2000/ms", "at most 1000000/s"),
            ("1/10", "has a period that must have a unit"),
            ("1/month", "use days"),
            ("5/", "such as"),
            ("NaN", "such as"),
            ("fast", "such as"),
        ],
    );
}

#[test]
fn a_rate_survives_as_a_number_whose_last_bit_is_wrong() {
    for seconds in [1, 7, 60, 600, 3_600, 86_400, 604_800, 31_536_000_u64] {
        for count in (1..2_000).chain([99_991, 999_983_u64]) {
            let number = count as f64 / seconds as f64;
            for number in [number, number.next_up(), number.next_down()] {
                let rate = Frequency::from_per_second(number).expect("the rate is allowed");
                assert_eq!(rate.whole_count_in(seconds), Some(count), "{count} in {seconds} s");
            }
        }
    }
    for number in [1e-8, 1.234_567_890_123e-8, std::f64::consts::PI, 999_999.999_999_9] {
        let rate = Frequency::from_per_second(number).expect("the rate is allowed");
        assert!((rate.per_second() / number - 1.0).abs() < 1e-13, "{number}");
    }
}

#[test]
fn times_need_an_offset() {
    for text in [
        "2027-01-31T11:00:00Z",
        "2027-01-31 12:00:00+01:00",
        "2027-01-31 12:00:00.000123+01:00",
        "2027-01-31T12:00:00+0100",
        "2027-01-31 12:00:00 +0100",
        "2027-01-31 12:00+01",
        "2027-01-31t11:00z",
        "2027-01-31 11:00 UTC",
        "2027-01-31 06:00-05",
    ] {
        let time = parse_time(text).expect(text);
        assert_eq!(time.to_string(), "2027-01-31T11:00:00.000Z", "{text}");
    }
    assert_refused(
        parse_time,
        &[
            ("2027-01-31 12:00", "write 2027-01-31T12:00:00Z for UTC"),
            ("2027-01-31 12:00 CET", "2027-01-31T12:00:00+01:00"),
            ("2027-01-31", "write 2027-01-31T00:00:00Z for UTC"),
            ("2027-02-30T12:00:00Z", "a date that exists, not 2027-02-30"),
            ("1969-12-31 23:00Z", "before 1970"),
            ("2027-01-31 02:00 PM", "RFC 3339"),
            ("2027-01-31T25:00:00Z", "RFC 3339"),
            ("31-01-2027 12:00Z", "RFC 3339"),
            ("tomorrow", "RFC 3339"),
        ],
    );
}

#[test]
fn labels_can_contain_commas() {
    let pairs = [("a", "x,y"), ("b", ",c=d,"), ("e,f", ""), ("g", "\\")];
    let labels: BTreeMap<_, _> = pairs.map(|(name, value)| (name.into(), value.into())).into();
    assert_eq!(format_labels(&labels), "a=x,,y,b=,,c=d,,,e,,f=,g=\\");
    assert_eq!(parse_labels(&format_labels(&labels)), Ok(labels));
    let many: Vec<_> = (0..1_000).map(|number| format!("k{number}=v")).collect();
    assert_refused(
        parse_labels,
        &[("a=x,y", "double a comma"), ("a=x,", "name=value"), (&many.join(","), "at most")],
    );
}
