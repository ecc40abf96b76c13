//! The listener's settings and their form on its command line.

use std::{ffi::OsString, fmt, io, path::PathBuf, str::FromStr};

use crate::{
    invalid,
    model::{Limits, NameRules},
};

const USAGE: &str = "expected --socket PATH --state FOLDER [--name NAME] [--data FOLDER] \
    [--clock true|false] [--names journal|strict] [--container true|false] [--first-start true|false] \
    [--max-memory BYTES] [--max-disk BYTES] [-- OWNER...]";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The control socket, which gets mode 0600, or 0660 in a container.
    pub socket: PathBuf,
    /// The folder that keeps deleted files. It must be on the same mount as `data`, and all listeners that
    /// share `data` must share it too.
    pub state: PathBuf,
    /// Distinguishes the listeners that share `state`, for example by their container.
    pub name: String,
    /// The node's folder. Without it, there is no power loss and no disk fault.
    pub data: Option<PathBuf>,
    /// Whether the clock can be shifted.
    pub clock: bool,
    pub names: NameRules,
    /// Whether the listener is the first process of a container. It then looks out for processes that enter it.
    pub is_container: bool,
    /// Whether a node that has never started waits for its [orders](crate::points) before it changes its folder.
    pub first_start: bool,
    pub limits: Limits,
    /// A program with its arguments, which the listener starts as its child, without a filter. This makes the
    /// listener an ancestor of the node, as Yama requires. The program must be a subreaper.
    pub owner: Vec<OsString>,
}

impl Config {
    /// Returns settings in which neither the disk nor the clock is enabled yet.
    pub fn new(socket: PathBuf, state: PathBuf) -> Self {
        Self {
            socket,
            state,
            name: "node".into(),
            data: None,
            clock: false,
            names: NameRules::default(),
            is_container: false,
            first_start: false,
            limits: Limits::default(),
            owner: Vec::new(),
        }
    }

    pub fn to_args(&self) -> Vec<OsString> {
        let mut options: Vec<(&str, OsString)> = vec![
            ("--socket", self.socket.clone().into()),
            ("--state", self.state.clone().into()),
            ("--name", self.name.clone().into()),
            ("--clock", self.clock.to_string().into()),
            ("--names", self.names.to_string().into()),
            ("--container", self.is_container.to_string().into()),
            ("--max-memory", self.limits.memory.to_string().into()),
            ("--max-disk", self.limits.disk.to_string().into()),
        ];
        options.extend(self.data.clone().map(|data| ("--data", data.into())));
        options.extend(self.first_start.then(|| ("--first-start", "true".into())));
        let options = options.into_iter().flat_map(|(option, value)| [option.into(), value]);
        options.chain(["--".into()]).chain(self.owner.clone()).collect()
    }

    pub fn from_args(mut args: impl Iterator<Item = OsString>) -> io::Result<Self> {
        let mut config = Self::new(PathBuf::new(), PathBuf::new());
        while let Some(option) = args.next()
            && option != "--"
        {
            let option = option.to_string_lossy();
            let value = args.next().ok_or_else(|| invalid(format!("{option} has no value; {USAGE}")))?;
            match &*option {
                "--socket" => config.socket = value.into(),
                "--state" => config.state = value.into(),
                "--data" => config.data = Some(value.into()),
                "--name" => config.name = value.to_string_lossy().into(),
                "--clock" => config.clock = parse(&value.to_string_lossy())?,
                "--names" => config.names = parse(&value.to_string_lossy())?,
                "--container" => config.is_container = parse(&value.to_string_lossy())?,
                "--first-start" => config.first_start = parse(&value.to_string_lossy())?,
                "--max-memory" => config.limits.memory = parse(&value.to_string_lossy())?,
                "--max-disk" => config.limits.disk = parse(&value.to_string_lossy())?,
                _ => return Err(invalid(format!("{option} is unknown; {USAGE}"))),
            }
        }
        config.owner = args.collect();
        if config.socket.as_os_str().is_empty() || config.state.as_os_str().is_empty() {
            return Err(invalid(USAGE));
        }
        if config.name.is_empty() || config.name.contains(['/', '.']) {
            return Err(invalid("--name must be a word without slashes and dots"));
        }
        Ok(config)
    }
}

impl fmt::Display for NameRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Journal => "journal",
            Self::Strict => "strict",
        })
    }
}

impl FromStr for NameRules {
    type Err = &'static str;

    fn from_str(word: &str) -> Result<Self, Self::Err> {
        match word {
            "journal" => Ok(Self::Journal),
            "strict" => Ok(Self::Strict),
            _ => Err("expected journal or strict"),
        }
    }
}

fn parse<T: FromStr<Err: fmt::Display>>(word: &str) -> io::Result<T> {
    word.parse().map_err(|error| invalid(format!("{word:?} is not valid: {error}")))
}
