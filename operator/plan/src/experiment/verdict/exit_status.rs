//! The status with which a process has ended.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How a process has ended. Its JSON has the text as `status`, and the number as `code` or `signal`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Keys", into = "Keys")]
pub enum ExitStatus {
    Code(i32),
    Signal(i32),
    /// No number is known, for example because the program could not be started. The text says what is known.
    Other(String),
}

impl fmt::Display for ExitStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "exited ({code})"),
            Self::Signal(signal) => write!(f, "killed ({signal})"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl ExitStatus {
    pub fn code(&self) -> Option<i32> {
        if let Self::Code(code) = self { Some(*code) } else { None }
    }

    pub fn signal(&self) -> Option<i32> {
        if let Self::Signal(signal) = self { Some(*signal) } else { None }
    }
}

#[derive(Serialize, Deserialize)]
struct Keys {
    status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signal: Option<i32>,
}

impl From<ExitStatus> for Keys {
    fn from(status: ExitStatus) -> Self {
        Self { status: status.to_string(), code: status.code(), signal: status.signal() }
    }
}

impl From<Keys> for ExitStatus {
    fn from(Keys { status, code, signal }: Keys) -> Self {
        code.map(Self::Code).or(signal.map(Self::Signal)).unwrap_or(Self::Other(status))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_is_written_with_its_number_and_read_back() {
        for (status, written) in [
            (ExitStatus::Code(101), json!({"status": "exited (101)", "code": 101})),
            (ExitStatus::Signal(9), json!({"status": "killed (9)", "signal": 9})),
            (ExitStatus::Other("failed: no file".to_owned()), json!({"status": "failed: no file"})),
        ] {
            assert_eq!(serde_json::to_value(&status).unwrap(), written);
            assert_eq!(serde_json::from_value::<ExitStatus>(written).unwrap(), status);
        }
    }
}
