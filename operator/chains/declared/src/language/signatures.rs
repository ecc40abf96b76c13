//! The filters, tests and functions of the language, and the arguments that they take.
//!
//! These tables allow checking names in advance. MiniJinja looks up a name only when the evaluation reaches
//! it, which for most expressions is after a node has answered.

use std::ops::RangeInclusive;

use super::did_you_mean;

/// The kind of name that is called.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Filter,
    Test,
    Function,
}

/// The arguments of one call, without the input of a filter or a test.
#[derive(Clone, Copy)]
pub(super) struct Arguments<'a> {
    /// One entry for each positional argument, with its value if that is a constant text.
    pub positional: &'a [Option<&'a str>],
    pub keywords: &'a [&'a str],
    /// Whether `*list` or `**map` adds arguments that are not known yet.
    pub has_splat: bool,
}

/// A space-separated list of names, the number of positional arguments that they take, and their keyword
/// arguments.
type Signature = (&'static str, RangeInclusive<usize>, &'static [&'static str]);

const MANY: usize = usize::MAX;
const ANY_KEYWORD: &[&str] = &["*"];

const FILTERS: &[Signature] = &[
    ("base64 fromjson hex keccak256 number sha256 unbase64 unhex", 0..=0, &[]),
    ("abs bool capitalize count e escape first items last length lines list lower", 0..=0, &[]),
    ("pprint reverse safe string title upper urlencode", 0..=0, &[]),
    ("at attr", 1..=1, &[]),
    ("batch slice", 1..=2, &[]),
    ("chain reject select zip", 0..=MANY, &[]),
    ("d default split", 0..=2, &[]),
    ("dictsort", 0..=0, &["by", "case_sensitive", "reverse"]),
    ("float", 0..=1, &["default"]),
    ("format", 0..=MANY, ANY_KEYWORD),
    ("groupby", 0..=1, &["attribute", "case_sensitive", "default"]),
    ("indent", 0..=3, &["blank", "first", "width"]),
    ("int", 0..=2, &["base", "default"]),
    ("join trim", 0..=1, &[]),
    ("map", 0..=MANY, &["attribute", "default"]),
    ("max min unique", 0..=0, &["attribute", "case_sensitive"]),
    ("rejectattr selectattr", 1..=MANY, &[]),
    ("replace", 2..=3, &["count"]),
    ("round", 0..=2, &["method", "precision"]),
    ("sort", 0..=0, &["attribute", "case_sensitive", "reverse"]),
    ("sum", 0..=2, &["attribute", "start"]),
    ("tojson", 0..=1, &["indent"]),
];

const TESTS: &[Signature] = &[
    ("boolean defined escaped even false filter float int integer iterable lower mapping", 0..=0, &[]),
    ("none number odd safe sequence string test true undefined upper", 0..=0, &[]),
    ("divisibleby endingwith in sameas startingwith", 1..=1, &[]),
    ("eq equalto ge greaterthan gt le lessthan lt ne == != < <= > >=", 1..=1, &[]),
];

const FUNCTIONS: &[Signature] = &[
    ("rpc", 1..=MANY, ANY_KEYWORD),
    ("rpcAt", 2..=MANY, ANY_KEYWORD),
    ("get exists metric", 1..=1, &["port"]),
    ("post put", 1..=2, &["port"]),
    ("loop", 1..=1, &[]),
    ("range", 1..=3, &[]),
    ("dict namespace", 0..=1, ANY_KEYWORD),
    ("debug", 0..=MANY, &[]),
];

impl Kind {
    fn signatures(self) -> &'static [Signature] {
        match self {
            Self::Filter => FILTERS,
            Self::Test => TESTS,
            Self::Function => FUNCTIONS,
        }
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        self.signatures().iter().flat_map(|(names, ..)| names.split(' '))
    }

    fn noun(self) -> &'static str {
        match self {
            Self::Filter => "filter",
            Self::Test => "test",
            Self::Function => "function",
        }
    }
}

/// Checks that a name is known and takes these arguments. The error is a message for the user.
pub(super) fn check(kind: Kind, name: &str, arguments: Arguments<'_>) -> Result<(), String> {
    let noun = kind.noun();
    let signature = kind.signatures().iter().find(|(names, ..)| names.split(' ').any(|known| known == name));
    let Some((_, counts, keywords)) = signature else {
        let hint = did_you_mean(name, kind.names())
            .unwrap_or_else(|| format!(": docs/reference/chain.md lists the {noun}s"));
        return Err(format!("unknown {noun} `{name}`{hint}"));
    };
    if *keywords != ANY_KEYWORD
        && let Some(unknown) = arguments.keywords.iter().find(|keyword| !keywords.contains(keyword))
    {
        let hint = did_you_mean(unknown, keywords.iter().copied()).unwrap_or_else(|| match keywords {
            [] => ": it takes no arguments by name".to_owned(),
            _ => format!(": it takes `{}`", keywords.join("`, `")),
        });
        return Err(format!("unknown argument `{unknown}` of the {noun} `{name}`{hint}"));
    }
    if arguments.has_splat {
        return Ok(());
    }
    let given = arguments.positional.len();
    if !counts.contains(&given) {
        let wanted = match (*counts.start(), *counts.end()) {
            (least, MANY) => format!("at least {least}"),
            (least, most) if least == most => least.to_string(),
            (least, most) => format!("{least} to {most}"),
        };
        return Err(format!(
            "wrong number of positional arguments: the {noun} `{name}` takes {wanted}, not {given}"
        ));
    }
    match (kind, name) {
        (Kind::Filter, "select" | "reject") => check_named(Kind::Test, arguments.positional),
        (Kind::Filter, "selectattr" | "rejectattr") => check_named(Kind::Test, &arguments.positional[1..]),
        (Kind::Filter, "map") if given > 0 && arguments.keywords.is_empty() => {
            check_named(Kind::Filter, arguments.positional)
        }
        // MiniJinja would ignore the keyword in `map('int', base=16)`.
        (Kind::Filter, "map") if given > 0 || !arguments.keywords.contains(&"attribute") => {
            Err("`map` takes either `attribute=`, or the name of a filter and its positional arguments"
                .to_owned())
        }
        (Kind::Function, "rpc" | "rpcAt") if given > *counts.start() && !arguments.keywords.is_empty() => {
            Err(super::calls::MIXED_PARAMETERS.to_owned())
        }
        _ => Ok(()),
    }
}

/// Checks a filter or a test that the first argument names, as in `select('gt', 5)`.
fn check_named(kind: Kind, arguments: &[Option<&str>]) -> Result<(), String> {
    match arguments {
        [Some(name), positional @ ..] => {
            check(kind, name, Arguments { positional, keywords: &[], has_splat: false })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::language::{Expression, TEMPLATES};

    /// Fails when an update of MiniJinja, or a new filter of ours, changes what exists.
    #[test]
    fn the_tables_list_what_the_environment_has() {
        // The names are available only through `Debug`.
        let described = format!("{:?}", *TEMPLATES);
        for kind in [Kind::Filter, Kind::Test] {
            let (_, list) = described.split_once(&format!(" {}s: ", kind.noun())).unwrap();
            let existing: BTreeSet<&str> =
                serde_json::from_str(list.split_inclusive(']').next().unwrap()).unwrap();
            assert_eq!(kind.names().collect::<BTreeSet<_>>(), existing);
        }
        let existing: BTreeSet<&str> = TEMPLATES.globals().map(|(name, _)| name).chain(["loop"]).collect();
        assert_eq!(Kind::Function.names().collect::<BTreeSet<_>>(), existing);
    }

    #[test]
    fn unknown_names_and_arguments_are_found_without_an_answer() {
        for (text, words) in [
            ("get('/') | lenght > 0", "unknown filter `lenght`, did you mean `length`?"),
            ("get('/' ~ (1 | bech33))", "unknown filter `bech33`: docs/reference/chain.md"),
            ("true or get('/') is not defnied", "unknown test `defnied`, did you mean `defined`?"),
            ("get('/') | map('nubmer')", "unknown filter `nubmer`, did you mean `number`?"),
            ("get('/') | select('od')", "unknown test `od`, did you mean `odd`?"),
            ("get('/') | rejectattr('a', 'equals', 1)", "unknown test `equals`"),
            ("get('/') | selectattr('a', 'gt')", "the test `gt` takes 1, not 0"),
            (
                "get('/') | sum(atribute='a')",
                "unknown argument `atribute` of the filter `sum`, did you mean `attribute`?",
            ),
            ("get('/') | sort(key='a')", "it takes `attribute`, `case_sensitive`, `reverse`"),
            ("get('/') | number(16)", "the filter `number` takes 0, not 1"),
            ("get('/') | map('int', default=1)", "`map` takes either"),
            ("get('/') and get('/', timeout=1)", "unknown argument `timeout` of the function `get`"),
            ("get('/') and rpc('a', 1, b=2)", "by position or by name"),
            ("rpcAt('p', 'a', 1, b=2)", "by position or by name"),
            ("get('/', port=9596)", "the port must be a name"),
            ("rpcAt(node.name, 'a')", "the port must be a name"),
            ("get('/') and node()", "unknown function `node`"),
            ("get('/').name.startswith('a')", "unknown method `startswith`"),
            ("gte('/')", "`gte` is not known here, did you mean `get`?"),
        ] {
            let problem = Expression::of_query(text).and_then(|query| query.validate()).unwrap_err();
            assert!(problem.contains(words), "{text}: {problem}");
        }
    }
}
