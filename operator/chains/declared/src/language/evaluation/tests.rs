//! Tests which evaluations run inline, and that they give the same result as in a worker.

use super::*;
use crate::language::json;

fn scope_of(variables: &Value) -> Scope {
    let pairs = variables.as_object().unwrap().try_iter_pairs().unwrap();
    Scope { own: pairs.map(|(name, value)| (name.to_string().into(), value)).collect(), ..Scope::default() }
}

impl Expression {
    /// Evaluates the expression as a worker would, and checks that the inline form agrees.
    pub(in crate::language) fn evaluate(&self, variables: &Value) -> Result<Value, String> {
        let result = |outcome| match outcome {
            Outcome::Value(value, _) => Ok(value.0),
            Outcome::Wants(request) => Err(request.to_string()),
            Outcome::Failed(message) => Err(message),
        };
        let scope = scope_of(variables);
        let dialect = self.dialect();
        let full = result(Evaluate { text: self.text.clone(), dialect, received: None }.run(scope.clone()));
        if let Some(inline) = self.evaluate_inline(dialect, &scope, None) {
            assert_eq!(format!("{:?}", result(inline)), format!("{full:?}"), "{}", self.text);
        }
        full
    }
}

/// Evaluates an expression inline, for a block of 4 MB with 20,000 transactions.
fn inline(text: &str) -> Option<Outcome> {
    static BLOCK: LazyLock<Value> = LazyLock::new(|| {
        let block = serde_json::json!({"it": {"hash": "0xab", "txs": vec!["YWJj".repeat(50); 20_000]}});
        json::parse(block.to_string().as_bytes()).unwrap()
    });
    let expression = Expression::compile("height", text, &["it"]).unwrap();
    expression.evaluate_inline(Dialect::Strict, &scope_of(&BLOCK), Some(&Received::default()))
}

#[test]
fn the_usual_ways_to_read_a_large_block_need_no_worker() {
    for text in [
        "it",
        "it.hash | number * 2 - 1",
        "it.txs[1:]",
        "it.txs | length if it.txs is defined and it.txs else 0",
        "(it.txs or []) | map('unbase64') | map('sha256')",
        "it.txs | select('ne', '') | list",
        "[it] | map(attribute='hash') | join(',')",
        "rpc('block', height=it.hash | string, padding=('a' * 1000 ~ it.hash) | base64)",
    ] {
        assert!(matches!(inline(text), Some(Outcome::Value(..) | Outcome::Wants(_))), "{text}");
    }
}

#[test]
fn a_step_that_could_build_much_is_left_to_a_worker() {
    let nested = (0..30).fold("'\\\\'".to_owned(), |inner, _| format!("[{inner}]~''"));
    for text in [
        "range(100000) | join('0' * 9000)",
        "it.txs | join(it.hash)",
        "'%900000000s' | format(1)",
        "[[1] * 100000] * 100000 ~ ''",
        "[it, it] | string",
        "[it, it] in 'a'",
        "[[it]] | map('string')",
        "[it] | map('pprint')",
        "[it] | map('str' ~ 'ing')",
        "[1] | selectattr(it)",
        "[it] is startingwith('a')",
        "it.txs | map(attribute='absent', default=it)",
        "[1] | tojson(indent=900000000)",
        "rpc('send', [it, it])",
        "'a' * 60000000",
        &nested,
    ] {
        assert!(inline(text).is_none(), "{text}");
    }
}

#[test]
fn a_result_cannot_repeat_its_input_many_times() {
    let outcome = inline(&format!("[{}]", "it,".repeat(100)));
    assert!(matches!(outcome, Some(Outcome::Failed(why)) if why.contains("MiB of memory")));
}
