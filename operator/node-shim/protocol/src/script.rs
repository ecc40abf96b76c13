//! The protocol of the subreaper, which runs one user's script for each connection.
//!
//! The client sends a [`Script`], and then receives [`Event`]s. It kills the script by closing its side of the
//! connection, so a script never outlives its client.

use std::io::{self, Read};

use netsplit_interposer::frame;
use serde::{Deserialize, Serialize};

/// The socket in a shim's folder at which the shim starts a subreaper for each connection.
pub const SOCKET: &str = "scripts.sock";
/// The maximum length of the output in one event.
pub const MAX_OUTPUT_BYTES: usize = 64 << 10;
/// The maximum length of an event, which leaves room for its kind and the length of its output.
pub const MAX_EVENT_BYTES: usize = MAX_OUTPUT_BYTES + 8;
const MAX_SCRIPT_BYTES: usize = 4 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// Additional environment variables. Inside a node, they also replace `$(NAME)` in the words.
    pub environment: Vec<(String, String)>,
}

impl Script {
    pub fn encode(&self) -> Vec<u8> {
        frame::encode(self)
    }

    pub fn read(from: impl Read) -> io::Result<Self> {
        frame::read(from, MAX_SCRIPT_BYTES)
    }

    /// Replaces `$(NAME)` in the words for each of the script's own variables. Any other `$(...)` is left for
    /// a shell.
    pub fn expand(&mut self) {
        for (name, value) in &self.environment {
            for word in &mut self.words {
                *word = word.replace(&format!("$({name})"), value);
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    Started,
    /// The next bytes of the standard output and standard error. The last ones may follow the exit.
    Output(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The script has exited with this code, which is 128 plus the number of the signal if one killed it.
    Exited(i32),
    /// The script did not start, or was not allowed to finish. The text says why.
    NotRun(String),
    /// All processes of the script are gone, and the output is complete.
    Finished,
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

    #[test]
    fn the_longest_output_fits_into_an_event() {
        let event = Event::Output(vec![u8::MAX; MAX_OUTPUT_BYTES]);
        assert_eq!(frame::read::<Event>(&frame::encode(&event)[..], MAX_EVENT_BYTES).unwrap(), event);
    }
}
