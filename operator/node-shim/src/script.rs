//! The protocol of the [subreaper](crate::subreaper), which runs one user's script for each connection.
//!
//! The client sends a [`Script`], and then receives [`Event`]s. It kills the script by closing its side of the
//! connection, so a script never outlives its client.

use std::io::{self, Read};

use crate::{frame, records};

/// The socket in a shim's folder at which the shim starts a subreaper for each connection.
pub const SOCKET: &str = "scripts.sock";
/// The maximum length of an event.
pub const MAX_EVENT_BYTES: usize = 64 << 10;
const MAX_SCRIPT_BYTES: usize = 4 << 20;

const SCRIPT: u8 = b'r';
const STARTED: u8 = b's';
const OUTPUT: u8 = b'o';
const EXITED: u8 = b'x';
const NOT_RUN: u8 = b'n';
const FINISHED: u8 = b'f';

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// Additional environment variables. Inside a node, they also replace `$(NAME)` in the words.
    pub environment: Vec<(String, String)>,
}

impl Script {
    pub fn encode(&self) -> Vec<u8> {
        let mut all = Vec::new();
        self.words.iter().for_each(|word| records::push(&mut all, "word", word.as_bytes()));
        for (name, value) in &self.environment {
            records::push(&mut all, "variable", format!("{name}={value}").as_bytes());
        }
        frame::encode(SCRIPT, &all)
    }

    pub(crate) fn read(from: impl Read) -> io::Result<Self> {
        let (kind, body) = frame::read(from, MAX_SCRIPT_BYTES)?;
        Self::decode(&body).filter(|_| kind == SCRIPT).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    fn decode(body: &[u8]) -> Option<Self> {
        let mut script = Self::default();
        for (word, bytes) in records::split(body)? {
            let text = str::from_utf8(bytes).ok()?;
            match word {
                "word" => script.words.push(text.to_owned()),
                "variable" => script.environment.push(records::variable(bytes)?),
                _ => return None,
            }
        }
        Some(script)
    }

    /// Replaces `$(NAME)` in the words for each of the script's own variables. Any other `$(...)` is left for
    /// a shell.
    pub(crate) fn expand(&mut self) {
        for (name, value) in &self.environment {
            for word in &mut self.words {
                *word = word.replace(&format!("$({name})"), value);
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Started,
    /// The next bytes of the standard output and standard error. The last ones may follow the exit.
    Output(Vec<u8>),
    /// The script has exited with this code, which is 128 plus the number of the signal if one killed it.
    Exited(i32),
    /// The script did not start, or was not allowed to finish. The text says why.
    NotRun(String),
    /// All processes of the script are gone, and the output is complete.
    Finished,
}

impl Event {
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Started => frame::encode(STARTED, &[]),
            Self::Output(bytes) => frame::encode(OUTPUT, bytes),
            Self::Exited(code) => frame::encode(EXITED, &code.to_be_bytes()),
            Self::NotRun(why) => frame::encode(NOT_RUN, why.as_bytes()),
            Self::Finished => frame::encode(FINISHED, &[]),
        }
    }

    pub fn decode(kind: u8, body: Vec<u8>) -> Option<Self> {
        match kind {
            STARTED => Some(Self::Started),
            OUTPUT => Some(Self::Output(body)),
            EXITED => Some(Self::Exited(i32::from_be_bytes(body.try_into().ok()?))),
            NOT_RUN => String::from_utf8(body).ok().map(Self::NotRun),
            FINISHED => Some(Self::Finished),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_read_as_it_was_written_and_only_its_own_variables_are_expanded() {
        let mut script = Script {
            words: ["$(A)/$(A)", "", "word 3\n$(date) $A"].map(str::to_owned).to_vec(),
            environment: vec![("A".to_owned(), "b= c".to_owned())],
        };
        assert_eq!(Script::read(&script.encode()[..]).unwrap(), script);
        script.expand();
        assert_eq!(script.words, ["b= c/b= c", "", "word 3\n$(date) $A"]);
    }
}
