//! Rewrites an encoded protobuf message field by field, without a type for it.

use prost::encoding::{decode_varint, encode_varint};

/// A description of the damage in a message.
pub(super) type Malformed = String;

/// Translates an encoded message.
pub(super) type Translate = fn(&[u8]) -> Result<Vec<u8>, Malformed>;

const VARINT: u64 = 0;
const LENGTH_DELIMITED: u64 = 2;

/// The value of a field. The messages that change contain no numbers of a fixed size.
#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Number(u64),
    /// A message, text, bytes, or a list of numbers.
    Bytes(&'a [u8]),
}

/// A message that is being written.
#[derive(Default)]
pub(super) struct Output(Vec<u8>);

impl Output {
    /// Adds a field. `path` has the tags of the messages that contain it, then its own tag. Readers
    /// merge a message that occurs several times, so its fields can be added one at a time.
    pub(super) fn put(&mut self, path: &[u64], value: Value<'_>) {
        match (path, value) {
            ([tag], Value::Number(number)) => {
                encode_varint(tag << 3 | VARINT, &mut self.0);
                encode_varint(number, &mut self.0);
            }
            ([tag], Value::Bytes(bytes)) => {
                encode_varint(tag << 3 | LENGTH_DELIMITED, &mut self.0);
                encode_varint(bytes.len() as u64, &mut self.0);
                self.0.extend_from_slice(bytes);
            }
            _ => {
                let mut inner = Self::default();
                inner.put(&path[1..], value);
                self.put(&path[..1], Value::Bytes(&inner.0));
            }
        }
    }
}

/// Returns the tags and values of a message, in order.
pub(super) fn fields(mut message: &[u8]) -> Result<Vec<(u64, Value<'_>)>, Malformed> {
    let varint = |rest: &mut &[u8]| decode_varint(rest).map_err(|error| error.to_string());
    let mut fields = Vec::new();
    while !message.is_empty() {
        let (key, number) = (varint(&mut message)?, varint(&mut message)?);
        let length = usize::try_from(number).ok().filter(|_| key & 7 == LENGTH_DELIMITED);
        let value = match length.and_then(|length| message.split_off(..length)) {
            Some(bytes) => Value::Bytes(bytes),
            None if key & 7 == VARINT => Value::Number(number),
            None => return Err(format!("field {} is invalid", key >> 3)),
        };
        fields.push((key >> 3, value));
    }
    Ok(fields)
}

/// Builds a message by calling `each` with the tag and value of every field of the old one.
pub(super) fn rewrite(
    old: &[u8],
    mut each: impl FnMut(&mut Output, u64, Value<'_>),
) -> Result<Vec<u8>, Malformed> {
    let mut out = Output::default();
    fields(old)?.into_iter().for_each(|(tag, value)| each(&mut out, tag, value));
    Ok(out.0)
}

/// Translates the messages at `path`, which is a list of tags. Everything else stays as it is.
pub(super) fn inside(old: &[u8], path: &[u64], translate: Translate) -> Result<Vec<u8>, Malformed> {
    let Some((first, rest)) = path.split_first() else { return translate(old) };
    let mut out = Output::default();
    for (tag, value) in fields(old)? {
        match value {
            Value::Bytes(message) if tag == *first => {
                out.put(&[tag], Value::Bytes(&inside(message, rest, translate)?));
            }
            Value::Bytes(_) | Value::Number(_) => out.put(&[tag], value),
        }
    }
    Ok(out.0)
}

/// Changes one tag of a message.
pub(super) fn retag(old: &[u8], from: u64, to: u64) -> Result<Vec<u8>, Malformed> {
    rewrite(old, |out, tag, value| out.put(&[if tag == from { to } else { tag }], value))
}
