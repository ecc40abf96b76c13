//! Makes a missing field an error. MiniJinja gives it the value `undefined`, which most filters and tests
//! accept: `peers | sum(attribute='lagg')` is 0 and `status.haltd is not true` is true, whatever the node
//! reports.
//!
//! [`super::rewrite`] applies the two guards wherever an expression reads a field. The filters that read a
//! field of each item themselves are wrapped here.

use minijinja::{
    Environment, Error, ErrorKind, State, Value, filters,
    value::{Kwargs, Rest, ValueOrKwargs},
};

/// The name of a filter that returns its input, or fails if the input is missing. The filter's argument
/// describes the input for the error message.
pub(super) const VALUE_GUARD: &str = "__required";
/// The name of a filter that does the same for each item of its input.
pub(super) const ITEMS_GUARD: &str = "__all_required";

/// The filters and tests by which an expression states that a field may be missing.
pub(super) const DEFAULT_FILTERS: [&str; 2] = ["default", "d"];
pub(super) const DEFINED_TESTS: [&str; 2] = ["defined", "undefined"];

pub(super) fn add_to(environment: &mut Environment<'static>) {
    environment.add_filter(VALUE_GUARD, |state: &State, value: Value, what: &str| {
        if is_missing(state, &value) {
            return Err(missing(what, "use `| default(...)` or test it with `is defined`"));
        }
        Ok(value)
    });
    environment.add_filter(ITEMS_GUARD, |state: &State, items: Value, what: &str| {
        if items.try_iter()?.any(|item| is_missing(state, &item)) {
            return Err(missing(what, "continue with `| select('defined')` or `| map('default', ...)`"));
        }
        Ok(items)
    });
    for (name, filter) in [
        ("groupby", Value::from_function(filters::groupby)),
        ("max", Value::from_function(filters::max)),
        ("min", Value::from_function(filters::min)),
        ("rejectattr", Value::from_function(filters::rejectattr)),
        ("selectattr", Value::from_function(filters::selectattr)),
        ("sort", Value::from_function(filters::sort)),
        ("sum", Value::from_function(filters::sum)),
        ("unique", Value::from_function(filters::unique)),
    ] {
        environment.add_filter(name, move |state: &mut State, arguments: Rest<ValueOrKwargs>| {
            let arguments = arguments.into_values();
            require_attribute(name, &arguments)?;
            filter.call(state, &arguments)
        });
    }
}

/// Returns whether a value is missing. An `if` without an `else` also gives `undefined`, but on purpose, and
/// only MiniJinja can distinguish the two.
fn is_missing(state: &State, value: &Value) -> bool {
    value.is_undefined() && filters::bool(state, value).is_err()
}

fn missing(what: &str, remedy: &str) -> Error {
    Error::new(ErrorKind::UndefinedError, format!("{what} is missing; if it is optional, {remedy}"))
}

/// Checks that each item has the attribute that a filter reads. `arguments` begins with the filter's input.
/// Invalid arguments are left for the filter itself to report.
fn require_attribute(filter: &str, arguments: &[Value]) -> Result<(), Error> {
    let (positional, named) = match arguments.split_last() {
        Some((last, others)) if last.is_kwargs() => (others, Kwargs::try_from(last.clone())?),
        _ => (arguments, Kwargs::try_from(Value::UNDEFINED)?),
    };
    let attribute = positional.get(1).filter(|value| !value.is_none()).cloned();
    let (Some(items), Some(attribute)) = (positional.first(), attribute.or(named.peek("attribute")?)) else {
        return Ok(());
    };
    let attribute = attribute.to_string();
    let test = positional.get(2).and_then(Value::as_str);
    match filter {
        "groupby" if named.has("default") => Ok(()),
        "selectattr" | "rejectattr" if test.is_some_and(|test| DEFINED_TESTS.contains(&test)) => Ok(()),
        "sort" => {
            let mut fields = attribute.split(',').map(str::trim).filter(|field| !field.is_empty());
            fields.try_for_each(|field| values(items, Some(field)).map(drop))
        }
        _ => values(items, Some(&attribute)).map(drop),
    }
}

/// Returns the items, or this field of each item. `field` is a path such as `peers.0.id`.
pub(super) fn values(items: &Value, field: Option<&str>) -> Result<Vec<Value>, Error> {
    let Some(field) = field else { return Ok(items.try_iter()?.collect()) };
    let step = |value: Value, name: &str| match name.parse() {
        Ok(index) => value.get_item_by_index(index).ok(),
        Err(_) => value.get_attr(name).ok(),
    };
    let read = |item| {
        field.split('.').try_fold(item, step).filter(|value| !value.is_undefined()).ok_or_else(|| {
            let remedy = format!("begin with `selectattr('{field}', 'defined')`");
            missing(&format!("the field `{field}` of an item"), &remedy)
        })
    };
    items.try_iter()?.map(read).collect()
}

#[cfg(test)]
mod tests {
    use crate::language::{Expression, QUERY, json};

    /// Evaluates an expression twice, as a query and as a field of a Chain.
    fn evaluate(text: &str) -> [Result<bool, String>; 2] {
        let answer = br#"{"it": {"halted": true, "one": [{"lag": 1}], "none": [],
            "peers": [{"lag": 90, "tip": {"id": "a"}, "note": 7}, {"lag": 0, "tip": {"id": "b"}}]}}"#;
        [QUERY, "height"].map(|field| {
            let expression = Expression::compile(field, text, &["it"]).unwrap();
            expression.validate().unwrap();
            expression.evaluate(&json::parse(answer).unwrap()).map(|value| value.is_true())
        })
    }

    #[test]
    fn a_missing_field_is_an_error_that_names_it() {
        for text in [
            "it.typo is not true",
            "it['typo'] is not none",
            "it.typo is sequence",
            "it | attr('typo') is not string",
            "1 is ne it.typo",
            "it.typo | tojson",
            "it.typo | pprint",
            "it.typo | urlencode == ''",
            "it.peers | chain(it.typo) | list",
            "1.5 | round(it.typo) == 2",
            "[it.typo] != [1]",
            "[it.typo] | length == 1",
            "1 not in (it.typo, 2)",
            "{'a': [it.typo]} | tojson",
            "dict(a=it.typo) | length == 1",
            "(it.typo if it.halted else 1) is not false",
            "(it.halted and it.typo) is not false",
            "it.absent | default(it.typo) is not true",
            "it.absent | default(0) == 0 and it.typo is not true",
            "it.peers | map(attribute='typo')",
            "it.peers | map(attribute='typo') | select | list == []",
            "it.peers | map(attribute='typo') | unique | list | length == 1",
            "it.peers | map(attribute='tip.typo') | list | length == 2",
            "90 not in it.peers | map(attribute='typo')",
            "it.peers | sum(attribute='typo') < 5",
            "it.peers | sum('typo') < 5",
            "it.peers | sort(attribute='typo')",
            "it.peers | sort(attribute='lag, typo')",
            "it.peers | unique(attribute='typo') | length == 1",
            "it.peers | groupby('typo') | length == 1",
            "it.one | max(attribute='typo')",
            "it.one | min(attribute='typo')",
            "it.peers | selectattr('typo') | list == []",
            "it.peers | rejectattr('typo', 'eq', 1) | list",
            "[it.peers] | map('sum', 'typo') | list == [0]",
        ] {
            for result in evaluate(text) {
                assert!(result.as_ref().is_err_and(|error| error.contains("typo")), "{text}: {result:?}");
            }
        }
    }

    #[test]
    fn a_field_that_only_some_items_have_and_an_absent_item_are_missing_too() {
        for text in [
            "it.peers | selectattr('note') | list | length == 1",
            "it.peers | sum(attribute='note') == 7",
            "it.peers | map('attr', 'note') | length == 2",
            "it.peers[2] is not mapping",
            "it.none | first is not true",
            "it.none | max is not number",
        ] {
            for result in evaluate(text) {
                assert!(result.as_ref().is_err_and(|error| error.contains("missing")), "{text}: {result:?}");
            }
        }
    }

    #[test]
    fn default_and_defined_allow_a_missing_field() {
        for text in [
            "it.typo | default(0) == 0 and it['typo'] | d(1) == 1 and it.none | first | default(2) == 2",
            "it.typo is not defined and it.typo is undefined and not (it.typo is defined and it.typo > 1)",
            "it.halted | default(it.typo) and it.typo | default(it.absent) | default(true)",
            "(it.typo if it.halted else 1) | default(true) and (it.halted and it.typo) is undefined",
            "[it.typo, it.halted] | select('defined') | first",
            "it.peers | map(attribute='note', default=0) | sum == 7",
            "it.peers | map(attribute='note') | map('default', 1) | sum == 8",
            "it.peers | map(attribute='note') | list | select('defined') | list == [7]",
            "it.peers | map(attribute='note') | reject('defined') | list | length == 1",
            "it.peers | selectattr('note', 'defined') | sum(attribute='note') == 7",
            "it.peers | rejectattr('note', 'undefined') | selectattr('note', 'gt', 5) | length == 1",
            "it.peers | groupby('note', default=0) | length == 2",
            "(it.peers | sort(attribute='lag,tip.id') | first).tip.id == 'b'",
            "it.none | sum(attribute='typo') == 0 and ('a' if false) ~ 'b' == 'b'",
        ] {
            assert_eq!(evaluate(text), [Ok(true), Ok(true)], "{text}");
        }
    }
}
