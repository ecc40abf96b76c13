//! Finds commands that would not do what they appear to do. Either they use shell syntax although no shell
//! runs them, or they run a shell that drops additional arguments.

/// Words that only a shell would understand.
const SHELL_OPERATORS: [&str; 9] = ["|", "||", "&&", ";", ">", ">>", "<", "&", "2>&1"];
const SHELLS: [&str; 5] = ["sh", "ash", "bash", "dash", "zsh"];

/// The message for `args` that the chain's command [would drop](drops_arguments).
pub(super) const ARGS_DROPPED: &str =
    "would not reach the node, since the chain's `command` is a shell: write it as `sh -c '... \"$@\"' sh`";

/// The reason why a command cannot be run without a shell.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    #[error("has a quote that is not closed")]
    UnclosedQuote,
    /// The command contains this shell operator, such as `|`, as a word of its own.
    #[error("no shell runs it, so `{0}` would be an argument: write `sh -c '...'`")]
    ShellOperator(String),
}

/// Splits a command into its program and arguments, following the quoting rules of a shell. The command is run
/// without a shell, so a word that is a shell operator is refused.
pub fn split_command(command: &str) -> Result<Vec<String>, CommandError> {
    let words = shlex::split(command).ok_or(CommandError::UnclosedQuote)?;
    match words.iter().find(|word| SHELL_OPERATORS.contains(&word.as_str())) {
        Some(operator) => Err(CommandError::ShellOperator(operator.clone())),
        None => Ok(words),
    }
}

/// Describes the first part of a command that only a shell would understand. This is stricter than
/// [`split_command`]: it also finds variables, a second line, and operators within a word.
pub(super) fn syntax_in(command: &str) -> Option<String> {
    let words = match split_command(command) {
        Ok(words) => words,
        Err(CommandError::ShellOperator(operator)) => return Some(format!("`{operator}`")),
        // The caller reports an unclosed quote.
        Err(CommandError::UnclosedQuote) => return None,
    };
    // A command such as `sh -c "echo $HOME"` expands variables itself.
    let has_interpreter = words.iter().any(|word| takes_script(word) || word == "-e");
    let command = command.trim();
    let mut quote = None;
    let mut characters = command.char_indices();
    while let Some((at, character)) = characters.next() {
        let rest = &command[at + character.len_utf8()..];
        let is_variable = || rest.starts_with(|next: char| next.is_ascii_alphabetic() || "{(".contains(next));
        let is_syntax = match (quote, character) {
            (Some(open), _) if open == character => {
                quote = None;
                false
            }
            (None, '\'' | '"') => {
                quote = Some(character);
                false
            }
            (None | Some('"'), '\\') => {
                characters.next();
                false
            }
            // A line that begins with an option continues the command. Any other line could be a second
            // command.
            (None, '\n') if !rest.trim_start().starts_with('-') => {
                return Some("its second line".to_owned());
            }
            (None, ';' | '|') => true,
            (None, '&') => rest.starts_with('&'),
            (None, '$') => is_variable(),
            (Some('"'), '$') => is_variable() && !has_interpreter,
            _ => false,
        };
        if is_syntax {
            return Some(format!("`{character}`"));
        }
    }
    None
}

/// Returns whether the command has the form `sh -c SCRIPT` and would lose arguments that are appended to it.
/// The first word after the script becomes `$0`.
pub(super) fn drops_arguments(command: &str) -> bool {
    let words = shlex::split(command).unwrap_or_default();
    let program = words.first().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    let Some(flag) = words.iter().position(|word| takes_script(word)) else { return false };
    let [script, rest @ ..] = &words[flag + 1..] else { return false };
    let reads = |names: &str| {
        let mut variables = script.split('$').skip(1).map(|name| name.trim_start_matches('{'));
        variables.any(|name| name.starts_with(|first| names.contains(first)))
    };
    let is_shell = SHELLS.contains(&program) && words[1].starts_with('-');
    is_shell && !reads(if rest.is_empty() { "0" } else { "@*123456789" })
}

/// Returns whether `word` is the option `-c`, alone or in a combination such as `-ec`.
fn takes_script(word: &str) -> bool {
    word.starts_with('-') && !word.starts_with("--") && word.ends_with('c')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_split_unless_it_has_an_operator_or_an_unclosed_quote() {
        assert_eq!(split_command("sh -c 'a | b'").unwrap(), ["sh", "-c", "a | b"]);
        assert_eq!(split_command("a | b"), Err(CommandError::ShellOperator("|".to_owned())));
        assert_eq!(split_command("a 'b"), Err(CommandError::UnclosedQuote));
    }

    #[test]
    fn a_second_command_or_a_variable_needs_a_shell() {
        for command in ["a\nb", "a\n  b", "a x; b", "a&&b", "a |b", "test -n $X", "test -n \"${X}\""] {
            assert!(syntax_in(command).is_some(), "{command}");
        }
        for command in
            ["a\n", "a \\\nb\n  -c\n--d", "sh -c 'a; b\nc'", "sh -ec \"a $X\"", "a ?b&c x$ '$X' \\$X"]
        {
            assert_eq!(syntax_in(command), None, "{command}");
        }
    }

    #[test]
    fn a_shell_passes_arguments_on_only_if_it_has_a_name_and_reads_them() {
        for command in ["sh -c 'a {{ node.bind }}'", "/bin/bash -ec 'a \"$@\"'", "sh -c 'a $X' sh"] {
            assert!(drops_arguments(command), "{command}");
        }
        for command in ["sh -c 'a \"$@\"' sh", "sh -c 'a $0 $@'", "node -c file", "sh start.sh -c file"] {
            assert!(!drops_arguments(command), "{command}");
        }
    }
}
