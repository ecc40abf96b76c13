//! Encodes values and requests for the pipe between a process and its worker. JSON would lose bytes, large
//! integers and the difference between a missing value and `null`.

use std::io::{self, Read, Write};

use borsh::{BorshDeserialize, BorshSerialize};
use minijinja::{Value, value::ValueKind};
use serde_json::Value as Json;

use crate::language::{Request, json};

/// A value that can be encoded. Lazy lists and tuples arrive as ordinary lists.
#[derive(Clone, Debug)]
pub(crate) struct Data(pub Value);

/// The top level of a value.
#[derive(BorshSerialize, BorshDeserialize)]
enum Level {
    Undefined,
    None,
    Bool(bool),
    Unsigned(u128),
    Negative(i128),
    /// The bits of a float, because Borsh refuses NaN.
    Float(u64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Data>),
    Map(Vec<(Data, Data)>),
}

impl Level {
    fn of(value: &Value) -> Result<Self, minijinja::Error> {
        Ok(match value.kind() {
            ValueKind::None => Self::None,
            ValueKind::Bool => Self::Bool(value.is_true()),
            ValueKind::Number if value.is_integer() => match u128::try_from(value.clone()) {
                Ok(number) => Self::Unsigned(number),
                Err(_) => Self::Negative(value.clone().try_into()?),
            },
            ValueKind::Number => Self::Float(f64::try_from(value.clone())?.to_bits()),
            ValueKind::String => Self::Text(value.as_str().unwrap_or_default().to_owned()),
            ValueKind::Bytes => Self::Bytes(value.as_bytes().unwrap_or_default().to_vec()),
            ValueKind::Seq | ValueKind::Iterable => Self::List(value.try_iter()?.map(Data).collect()),
            ValueKind::Map => {
                let pair = |key: Value| value.get_item(&key).map(|item| (Data(key), Data(item)));
                Self::Map(value.try_iter()?.map(pair).collect::<Result<_, _>>()?)
            }
            // Anything else, such as a function, is as unusable as a missing value.
            _ => Self::Undefined,
        })
    }
}

impl BorshSerialize for Data {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        Level::of(&self.0).map_err(io::Error::other)?.serialize(writer)
    }
}

impl BorshDeserialize for Data {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        Ok(Self(match Level::deserialize_reader(reader)? {
            Level::Undefined => Value::UNDEFINED,
            Level::None => ().into(),
            Level::Bool(truth) => truth.into(),
            Level::Unsigned(number) => u64::try_from(number).map_or_else(|_| number.into(), Value::from),
            Level::Negative(number) => i64::try_from(number).map_or_else(|_| number.into(), Value::from),
            Level::Float(bits) => f64::from_bits(bits).into(),
            Level::Text(text) => text.into(),
            Level::Bytes(bytes) => Value::from_bytes(bytes),
            Level::List(items) => items.into_iter().map(|item| item.0).collect::<Vec<_>>().into(),
            Level::Map(pairs) => json::object(pairs.into_iter().map(|(key, item)| (key.0, item.0)).collect()),
        }))
    }
}

impl BorshSerialize for Request {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        let (call, text, json) = match self {
            Self::Rpc { method, params } => ("rpc", method, params),
            Self::Get { path } => ("get", path, &Json::Null),
            Self::Exists { path } => ("exists", path, &Json::Null),
            Self::Write { method, path, body } => (method.as_str(), path, body),
            Self::Metric { name } => ("metric", name, &Json::Null),
        };
        // Parsing the JSON's text again could change the last digit of a float.
        (call, text, Data(serde_json::from_value(json.clone())?)).serialize(writer)
    }
}

impl BorshDeserialize for Request {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let (call, text, Data(value)) = <(String, String, Data)>::deserialize_reader(reader)?;
        let json = serde_json::to_value(value)?;
        Ok(match call.as_str() {
            "rpc" => Self::Rpc { method: text, params: json },
            "get" => Self::Get { path: text },
            "exists" => Self::Exists { path: text },
            "metric" => Self::Metric { name: text },
            method => {
                Self::Write { method: method.parse().map_err(io::Error::other)?, path: text, body: json }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip<T: BorshSerialize + BorshDeserialize>(value: &T) -> T {
        borsh::from_slice(&borsh::to_vec(value).unwrap()).unwrap()
    }

    fn random_value(random: &mut blake3::OutputReader, depth: u8) -> Value {
        let mut bytes = [0; 16];
        random.fill(&mut bytes);
        let number = u128::from_be_bytes(bytes).rotate_left(16) >> (bytes[1] % 128);
        let mut part = || random_value(random, depth + 1);
        match bytes[0] % if depth < 3 { 12 } else { 8 } {
            0 => Value::UNDEFINED,
            1 => ().into(),
            2 => (bytes[1] > 127).into(),
            3 => number.into(),
            4 => (!number).cast_signed().into(),
            5 => f64::from_bits(!number as u64).into(),
            6 => String::from_utf8_lossy(&bytes).as_ref().into(),
            7 => Value::from_bytes(bytes.to_vec()),
            8 | 9 => (0..bytes[1] % 4).map(|_| part()).collect::<Vec<_>>().into(),
            _ => Value::from_pairs([(Value::from(number), part()), ("name".into(), part())]),
        }
    }

    #[test]
    fn random_values_arrive_unchanged() {
        let mut random = blake3::Hasher::new().update(b"seed 1").finalize_xof();
        for _ in 0..2_000 {
            let value = Data(random_value(&mut random, 0));
            assert_eq!(format!("{:?}", round_trip(&value)), format!("{value:?}"));
        }
    }

    #[test]
    fn requests_arrive_unchanged() {
        let json = serde_json::json!({"a": [1, -2, 0.1, 3.0, null, u64::MAX], "b": "text"});
        for request in [
            Request::Rpc { method: "status".to_owned(), params: json.clone() },
            Request::Get { path: "/a".to_owned() },
            Request::Exists { path: "/a".to_owned() },
            Request::Write { method: hyper::Method::PUT, path: "/b".to_owned(), body: json },
            Request::Metric { name: "up".to_owned() },
        ] {
            assert_eq!(round_trip(&request), request);
        }
    }
}
