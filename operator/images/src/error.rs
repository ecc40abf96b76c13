//! The errors of this crate.

use std::io;
use std::path::Path;

/// Why an image cannot be used. Print it with its chain of causes.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Adds the image's name, and the answers of the local engines, to a failure of `Cache::resolve`.
    #[error("cannot get the image {name}{}", in_parentheses(engines))]
    Resolve { name: String, engines: Vec<String>, source: Box<Error> },
    /// Adds the archive's path to a failure of `Cache::load`.
    #[error("cannot load the archive {archive}")]
    Load { archive: String, source: Box<Error> },
    #[error("`{name}` is not a valid image name: {reason}")]
    InvalidName { name: String, reason: &'static str },
    #[error("{0}")]
    NotFound(String),
    #[error("the image {0} is not in the cache")]
    NotCached(String),
    #[error("the image {0} is in use. Stop the testnets that run it, and try again")]
    InUse(String),
    #[error(
        "{registry} denied access {credentials}. Check the image's name, and run `docker login {registry}` if \
         the image is private"
    )]
    Denied { registry: String, credentials: String },
    #[error("cannot reach {host}: {reason}")]
    Unreachable { host: String, reason: String },
    #[error("{0} limits the rate of pulls. Try again later, or run `docker login {0}` to get a higher limit")]
    RateLimited(String),
    /// A registry gave an answer that cannot be used, and that another attempt would not change.
    #[error("{0}")]
    Registry(String),
    #[error("{0}")]
    Engine(String),
    #[error(
        "the image is built for {}, but this machine needs {wanted}. Build it with `--platform {wanted}`",
        if available.is_empty() { "no platform".to_owned() } else { available.join(", ") }
    )]
    Architecture { wanted: String, available: Vec<String> },
    #[error("{what} is damaged: its digest is {found}, but should be {expected}")]
    Mismatch { what: String, expected: String, found: String },
    #[error("{what} exceeds the limit of {limit}")]
    TooLarge { what: String, limit: String },
    /// An image or an archive does not follow its format.
    #[error("{0}")]
    Invalid(String),
    #[error("the image's USER refers to `{name}`, which is not in its {file}. Use a numeric ID instead")]
    UnknownUser { name: String, file: &'static str },
    /// A setting on the user's machine, or an argument, is wrong.
    #[error("{0}")]
    Setting(String),
    #[error("cannot {action}")]
    Io { action: String, source: io::Error },
}

impl Error {
    /// Returns the error without the context that `Resolve` and `Load` add.
    pub fn reason(&self) -> &Self {
        match self {
            Self::Resolve { source, .. } | Self::Load { source, .. } => source.reason(),
            other => other,
        }
    }
}

fn in_parentheses(notes: &[String]) -> String {
    if notes.is_empty() { String::new() } else { format!(" ({})", notes.join("; ")) }
}

/// Adds the failed action and its file to an error of the operating system.
pub(crate) trait Context<T> {
    fn cannot(self, verb: &str, path: &Path) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn cannot(self, verb: &str, path: &Path) -> Result<T, Error> {
        self.map_err(|error| Error::Io {
            action: format!("{verb} {}", printable(&path.to_string_lossy())),
            source: error.into(),
        })
    }
}

/// Turns "no such file" into `None`.
pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Makes text from an image, a registry or another program safe for a terminal: one line of limited length.
pub(crate) fn printable(text: &str) -> String {
    text.trim().chars().take(300).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
