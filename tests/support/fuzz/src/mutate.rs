use fastrand::Rng;
use prost::encoding::{decode_varint, encode_varint};

use crate::Format;

/// Values that often reveal mistakes, separated by spaces.
const WORDS: &str = r#"-1 0.5 1e999 1e-9 null true [] {} [[[[]]]] "" "\u0000" "\ud800" "ü" %00 %ff ..
    * "9999-12-31T23:59:59Z" "0000-01-01T00:00:00Z" 18446744073709551616"#;

/// Changes an input in one place. Parts of the `other` input may be copied.
pub(crate) fn any(format: Format, input: &[u8], other: &[u8], random: &mut Rng) -> Vec<u8> {
    let changed = match format {
        _ if random.u8(..5) == 0 => None,
        Format::Protobuf => protobuf(input, random),
        Format::Text => text(input, other, random),
    };
    changed.unwrap_or_else(|| bytes(input, other, random))
}

fn bytes(input: &[u8], other: &[u8], random: &mut Rng) -> Vec<u8> {
    let (before, after) = input.split_at(random.usize(..=input.len()));
    match (random.u8(..5), after) {
        (0, _) => before.to_vec(),
        (1, _) => [before, &other[random.usize(..=other.len())..]].concat(),
        (2, [_, rest @ ..]) => [before, rest].concat(),
        (3, [byte, rest @ ..]) => [before, &[byte ^ (1 << random.u8(..8))], rest].concat(),
        _ => [before, &[random.u8(..)], after].concat(),
    }
}

/// Returns a small number, or one next to a power of two.
fn number(random: &mut Rng) -> u64 {
    match random.u8(..4) {
        0 => u64::MAX - random.u64(..2),
        1 => (1 << random.u8(..64)) - random.u64(..2),
        _ => random.u64(..8),
    }
}

/// Replaces a word, a number or a string.
fn text(input: &[u8], other: &[u8], random: &mut Rng) -> Option<Vec<u8>> {
    let is_in_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-\"".contains(byte);
    let mut pick = |text: &[u8]| {
        let parts = text.chunk_by(|first, second| is_in_word(first) == is_in_word(second));
        let parts: Vec<_> = parts.map(<[u8]>::to_vec).collect();
        // A name before a colon is rarely worth changing, because the request is just rejected.
        let is_name = |at: usize| parts.get(at + 1).is_some_and(|next| next[0] == b':');
        let words = (0..parts.len()).filter(|at| is_in_word(&parts[*at][0]) && !is_name(*at));
        Some((random.choice(words.collect::<Vec<_>>())?, parts))
    };
    let ((at, mut parts), (other_at, other_parts)) = (pick(input)?, pick(other)?);
    parts[at] = match random.u8(..5) {
        0 => random.choice(WORDS.split_whitespace().collect::<Vec<_>>())?.into(),
        1 => format!("\"{}\"", "é".repeat(1 << random.u8(..12))).into(),
        2 | 3 if parts[at][0].is_ascii_digit() => number(random).to_string().into(),
        _ => other_parts[other_at].clone(),
    };
    Some(parts.concat())
}

#[derive(Clone)]
enum Value {
    Number(u64),
    Fixed([u8; 8]),
    Bytes(Vec<u8>),
}

/// Changes, repeats or removes a field at any depth. Returns `None` if the input is not a message.
fn protobuf(input: &[u8], random: &mut Rng) -> Option<Vec<u8>> {
    let mut fields = fields(input)?;
    // Prefers long fields, because they contain many others.
    let length =
        |at: &usize| if let Value::Bytes(bytes) = &fields[*at].1 { bytes.len() } else { 0 };
    let at = (0..3).filter_map(|_| random.choice(0..fields.len())).max_by_key(length)?;
    match (random.u8(..16), &mut fields[at].1) {
        (0, _) => drop(fields.remove(at)),
        (1, _) => fields.push(fields[at].clone()),
        (_, Value::Number(value)) => *value = number(random),
        (_, Value::Fixed(value)) => *value = number(random).to_le_bytes(),
        (_, Value::Bytes(value)) => {
            *value = protobuf(value, random).unwrap_or_else(|| bytes(value, input, random));
        }
    }
    let mut output = Vec::new();
    for (key, value) in fields {
        encode_varint(key, &mut output);
        match value {
            Value::Number(number) => encode_varint(number, &mut output),
            Value::Fixed(bytes) => output.extend(bytes),
            Value::Bytes(bytes) => {
                encode_varint(bytes.len() as u64, &mut output);
                output.extend(bytes);
            }
        }
    }
    Some(output)
}

fn fields(mut input: &[u8]) -> Option<Vec<(u64, Value)>> {
    let mut fields = Vec::new();
    while !input.is_empty() {
        let key = decode_varint(&mut input).ok()?;
        let value = match key % 8 {
            0 => Value::Number(decode_varint(&mut input).ok()?),
            1 => Value::Fixed(input.split_off(..8)?.try_into().ok()?),
            2 => {
                let length = decode_varint(&mut input).ok()?.try_into().ok()?;
                Value::Bytes(input.split_off(..length)?.to_vec())
            }
            _ => return None,
        };
        fields.push((key, value));
    }
    Some(fields)
}
