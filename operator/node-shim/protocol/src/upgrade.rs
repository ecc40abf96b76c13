//! The changes that an upgrade makes to a node's command. An upgrade touches none of the node's files.

use std::path::Path;

use crate::{files, records};

/// The file in a shim's folder that contains the upgrade for the node's next start. The launcher reads the
/// upgrades of single processes from it.
pub const FILE: &str = "upgrade";
/// The environment variable that passes the upgrade to a launcher.
pub const VARIABLE: &str = "NETSPLIT_UPGRADE";
/// The variable of an upgrade that names its secret variables, separated by commas. It is a variable, because the
/// launcher in a pod of an earlier release rejects unknown records.
pub const SECRETS_VARIABLE: &str = "NETSPLIT_SECRET_NAMES";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// The id that distinguishes a process started with this upgrade from all earlier processes. It is 0 only
    /// if there is no upgrade.
    pub id: u64,
    pub program: Option<String>,
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// The upgrades of single processes, by name. Each applies on top of this one.
    pub processes: Vec<(String, Upgrade)>,
}

impl Upgrade {
    pub fn encode(&self) -> String {
        let mut all = Vec::new();
        records::push(&mut all, "id", self.id.to_string().as_bytes());
        self.program.iter().for_each(|program| records::push(&mut all, "program", program.as_bytes()));
        self.args.iter().for_each(|word| records::push(&mut all, "word", word.as_bytes()));
        for (name, value) in &self.environment {
            records::push(&mut all, "variable", format!("{name}={value}").as_bytes());
        }
        // The records after a `process` belong to that process.
        for (name, upgrade) in &self.processes {
            records::push(&mut all, "process", name.as_bytes());
            all.extend(upgrade.encode().bytes());
        }
        String::from_utf8_lossy(&all).into_owned()
    }

    /// Parses an upgrade, or returns `None` if the text is malformed. An empty text means no upgrade.
    pub fn decode(text: &str) -> Option<Self> {
        let mut whole = Self::default();
        let mut processes: Vec<(String, Self)> = Vec::new();
        for (word, bytes) in records::split(text.as_bytes())? {
            let text = str::from_utf8(bytes).ok()?;
            let upgrade = processes.last_mut().map_or(&mut whole, |(_, own)| own);
            match word {
                "process" => processes.push((text.to_owned(), Self::default())),
                "id" => upgrade.id = text.parse().ok()?,
                "program" => upgrade.program = Some(text.to_owned()),
                "word" => upgrade.args.push(text.to_owned()),
                "variable" => upgrade.environment.push(records::variable(bytes)?),
                _ => return None,
            }
        }
        Some(Self { processes, ..whole })
    }

    /// Reads the upgrade for the next start of a single process from [`FILE`].
    pub fn of_process(folder: &Path, name: &str) -> Result<Self, String> {
        let text = files::read(folder, FILE)
            .map_err(|error| format!("cannot read the upgrade of `{name}`: {error}"))?;
        let all = Self::decode(&text).ok_or_else(|| format!("the upgrade of `{name}` is malformed"))?;
        Ok(all.processes.into_iter().find(|(process, _)| process == name).unwrap_or_default().1)
    }

    /// Returns the variables and arguments as one text for users, without the values of secrets.
    pub fn options(&self) -> String {
        let (lists, own): (Vec<_>, Vec<_>) =
            self.environment.iter().partition(|(name, _)| name == SECRETS_VARIABLE);
        let is_secret = |name: &str| lists.iter().any(|(_, names)| names.split(',').any(|one| one == name));
        let variables = own
            .iter()
            .map(|(name, value)| format!("{name}={}", if is_secret(name) { "<secret>" } else { value }));
        variables.chain(self.args.iter().cloned()).collect::<Vec<_>>().join(" ")
    }

    /// Reads the upgrade that the parent process has passed in [`VARIABLE`].
    pub fn from_environment() -> Result<Self, &'static str> {
        Self::decode(&std::env::var(VARIABLE).unwrap_or_default()).ok_or("the node's upgrade is malformed")
    }

    /// Returns a command after the upgrade.
    pub fn command(&self, usual: &[String]) -> Vec<String> {
        let program = self.program.as_ref().or(usual.first());
        program.into_iter().chain(usual.iter().skip(1)).chain(&self.args).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_have_no_value_of_a_secret() {
        let environment = [("A", "1"), ("B", "2"), (SECRETS_VARIABLE, "B,C")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(Upgrade { environment, ..Upgrade::default() }.options(), "A=1 B=<secret>");
    }

    #[test]
    fn an_upgrade_is_read_as_it_was_written_and_adds_to_a_command() {
        let upgrade = Upgrade {
            id: u64::MAX,
            program: Some("/new one".to_owned()),
            args: vec![String::new(), "word 3\né".to_owned()],
            environment: vec![("A".to_owned(), "b=c".to_owned())],
            processes: vec![
                ("app".to_owned(), Upgrade { id: 2, args: vec!["x".to_owned()], ..Upgrade::default() }),
                ("node".to_owned(), Upgrade { id: 3, ..Upgrade::default() }),
            ],
        };
        assert_eq!(Upgrade::decode(&upgrade.encode()).as_ref(), Some(&upgrade));
        assert_eq!(Upgrade::decode(""), Some(Upgrade::default()));
        assert_eq!(upgrade.command(&["old".to_owned(), "start".to_owned()])[..3], ["/new one", "start", ""]);
    }
}
