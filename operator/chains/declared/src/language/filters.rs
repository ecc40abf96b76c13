//! The filters that a Chain can use in addition to MiniJinja's own.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use minijinja::{Environment, Error, ErrorKind, Value};
use sha2::Sha256;
use sha3::{Digest as _, Keccak256};

use super::numbers::number;

pub(super) fn add_to(environment: &mut Environment<'static>) {
    environment.add_filter("number", number);
    environment.add_filter("hex", to_hex);
    environment.add_filter("unhex", |text: &str| {
        let digits = text.strip_prefix("0x").unwrap_or(text);
        hex::decode(digits).map(Value::from_bytes).map_err(|_| not_a("hex", text))
    });
    environment.add_filter("base64", |value: &Value| bytes(value).map(|bytes| STANDARD.encode(bytes)));
    environment.add_filter("unbase64", |text: &str| {
        STANDARD.decode(text).map(Value::from_bytes).map_err(|_| not_a("base64", text))
    });
    environment
        .add_filter("sha256", |value: &Value| bytes(value).map(|bytes| hex::encode(Sha256::digest(bytes))));
    environment.add_filter("keccak256", |value: &Value| {
        bytes(value).map(|bytes| hex::encode(Keccak256::digest(bytes)))
    });
    environment.add_filter("fromjson", |value: &Value| {
        super::json::parse(&bytes(value)?).map_err(|_| not_a("JSON", value))
    });
    environment.add_filter("join", join);
    environment.add_filter("at", |host: &str, port: u16| netsplit_chain_api::launch::at_port(host, port));
}

fn not_a(what: &str, value: impl std::fmt::Display) -> Error {
    let shown: String = value.to_string().chars().take(60).collect();
    Error::new(ErrorKind::InvalidOperation, format!("`{shown}` is not {what}"))
}

/// Returns the bytes of a value. An empty or missing value is an error, because its hash would be the same on
/// every node and look like agreement.
fn bytes(value: &Value) -> Result<Vec<u8>, Error> {
    match value.as_bytes() {
        Some([]) => Err(not_a("a value", value)),
        Some(bytes) => Ok(bytes.to_vec()),
        None if value.is_undefined() || value.is_none() => Err(not_a("a value", value)),
        None => Ok(value.to_string().into_bytes()),
    }
}

/// Implements a strict `join` filter. MiniJinja's own filter omits an item that has no value.
fn join(items: &Value, between: Option<&str>) -> Result<String, Error> {
    let text = |item: Value| {
        if item.is_undefined() || item.is_none() {
            return Err(Error::new(ErrorKind::UndefinedError, "an item of `join` has no value"));
        }
        Ok(item.to_string())
    };
    if items.is_undefined() || items.is_none() {
        return Err(not_a("a list", items));
    }
    Ok(items.try_iter()?.map(text).collect::<Result<Vec<_>, _>>()?.join(between.unwrap_or_default()))
}

/// Implements the `hex` filter. A number becomes `0x1a`, and bytes and strings become hex digits without a
/// prefix.
fn to_hex(value: &Value) -> Result<String, Error> {
    if value.is_number() {
        let number = u128::try_from(number(value)?).map_err(|_| not_a("a number of 0 or more", value))?;
        Ok(format!("{number:#x}"))
    } else {
        bytes(value).map(hex::encode)
    }
}
