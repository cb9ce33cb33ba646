//! A mutation fuzzer for tests, which needs no nightly toolchain. It knows the structure of protobuf
//! and JSON, so its inputs also test the code that runs after parsing.
//!
//! By default, a test tries the same inputs each time. With `FERRY_FUZZ_SECONDS`, it tries new ones
//! for that long. To repeat such a run, also set `FERRY_FUZZ_SEED`.

mod mutate;

use std::time::Instant;

use fastrand::Rng;

/// Maximum number of accepted inputs that are kept for further mutation.
const KEPT_MAX: usize = 500;
const KEPT_BYTES_MAX: usize = 8 << 10;

#[derive(Clone, Copy)]
pub enum Format {
    Protobuf,
    /// JSON, URLs and headers.
    Text,
}

/// Calls `check` with the corpus, and then with `count` mutations of it. `check` panics if it finds
/// a bug, and otherwise returns true if the input was accepted.
///
/// # Panics
/// Almost all inputs were accepted or almost none, so the test is too weak.
pub fn run(format: Format, corpus: &[Vec<u8>], count: u64, mut check: impl FnMut(&[u8]) -> bool) {
    let setting = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect("it is a number"));
    let seconds = setting("FERRY_FUZZ_SECONDS");
    let seed = setting("FERRY_FUZZ_SEED").or(seconds.map(|_| fastrand::u64(..))).unwrap_or(0);
    let (mut random, start) = (Rng::with_seed(seed), Instant::now());
    let (mut kept, mut tried, mut accepted) = (corpus.to_vec(), 0, 0);
    for input in corpus {
        assert!(check(input), "the corpus is not valid: {}", input.escape_ascii());
    }
    while seconds.map_or(tried < count, |seconds| start.elapsed().as_secs() < seconds) {
        let parents = if random.bool() { corpus } else { &kept };
        let [parent, other] = [(); 2].map(|()| &parents[random.usize(..parents.len())]);
        let input = Input { seed, bytes: mutate::any(format, parent, other, &mut random) };
        tried += 1;
        if check(&input.bytes) {
            accepted += 1;
            kept.extend(Some(input.bytes.clone()).filter(|bytes| bytes.len() <= KEPT_BYTES_MAX));
        }
        if kept.len() > KEPT_MAX {
            kept.swap_remove(random.usize(..KEPT_MAX));
        }
    }
    println!("fuzzed {tried} inputs, of which {accepted} were accepted");
    assert!((2..98).contains(&(100 * accepted / tried)), "the mutations are not useful");
}

/// Reads a corpus from lines of the form `name: hex`, if their names begin with `prefix`.
pub fn hex_lines(text: &str, prefix: &str) -> Vec<Vec<u8>> {
    let decode = |(_, hex): (&str, &str)| {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("the line is hexadecimal");
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    let lines = text.lines().filter(|line| line.starts_with(prefix));
    lines.filter_map(|line| line.split_once(": ")).map(decode).collect()
}

/// An input that prints itself if the test panics.
struct Input {
    seed: u64,
    bytes: Vec<u8>,
}

impl Drop for Input {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "the run with FERRY_FUZZ_SEED={} failed at b\"{}\"",
                self.seed,
                self.bytes.escape_ascii()
            );
        }
    }
}
