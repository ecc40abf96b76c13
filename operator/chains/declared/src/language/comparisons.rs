//! Strict comparisons for a `query`.
//!
//! MiniJinja orders values of different kinds by their kind, so the string `"1"` is greater than every number
//! and `null` is less. A check of such an answer would always pass, so this module makes the comparison an
//! error. It guards arithmetic that would round an integer in the same way.

use std::{collections::BTreeMap, sync::LazyLock};

use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, State, Value, filters,
    machinery::{self, CodeGenerator, Instruction, Instructions},
    value::{Kwargs, ValueKind},
};

use super::{fields, numbers};

/// The names of the guard functions, which return their two arguments if these are valid for the operator.
/// The names contain spaces, so no expression can use them.
const GUARD_OF_ORDER: &str = "can order";
const GUARD_OF_EQUALITY: &str = "can equate";
const GUARD_OF_SEARCH: &str = "can search";
const GUARD_OF_ARITHMETIC: &str = "can calculate";
const GUARD_OF_PRODUCT: &str = "can multiply";
/// The function that replaces `/`.
const DIVISION: &str = "exact division";

type Guard = fn(&Value, &Value) -> Result<(), Error>;

pub(super) static GUARDED: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = super::strict_environment();
    for (name, guard) in [
        (GUARD_OF_ORDER, can_order as Guard),
        (GUARD_OF_EQUALITY, can_equate),
        (GUARD_OF_SEARCH, can_search),
        (GUARD_OF_ARITHMETIC, numbers::can_calculate),
        (GUARD_OF_PRODUCT, numbers::can_multiply),
    ] {
        // `UnpackList` leaves the first item on top of the stack.
        environment.add_function(name, move |left: Value, right: Value| {
            let (left, right) = numbers::align(left, right);
            guard(&left, &right).map(|()| Value::from(vec![right, left]))
        });
    }
    environment.add_function(DIVISION, numbers::divide);
    environment.add_filter("bool", to_bool);
    environment.add_filter("float", |state: &State, value: &Value, default: Option<Value>, named: Kwargs| {
        can_convert(value, default.as_ref(), &named)?;
        filters::float(state, value, default, named)
    });
    environment.add_filter(
        "int",
        |state: &State, value: &Value, default: Option<Value>, base: Option<u32>, named: Kwargs| {
            can_convert(value, default.as_ref(), &named)?;
            let radix = base.or(named.peek("base")?).unwrap_or(10);
            numbers::exact_int(value, radix, filters::int(state, value, default, base, named)?)
        },
    );
    environment.add_filter(
        "sum",
        |state: &State, items: Value, field: Option<&str>, start: Option<Value>, named: Kwargs| {
            let terms = fields::values(&items, field.or(named.peek("attribute")?))?;
            numbers::exact_sum(&terms, filters::sum(state, items, field, start, named)?)
        },
    );
    environment.add_filter("min", |state: &State, items: Value, named: Kwargs| {
        can_order_all(&items, &named)?;
        filters::min(state, items, named)
    });
    environment.add_filter("max", |state: &State, items: Value, named: Kwargs| {
        can_order_all(&items, &named)?;
        filters::max(state, items, named)
    });
    environment.add_test("in", |state: &State, wanted: &Value, list: &Value| {
        can_search(wanted, list)?;
        minijinja::tests::is_in(state, wanted, list)
    });
    // Guard the comparison tests too, which are used as in `select('gt', 5)`.
    let mut add_test = |names: &[&'static str], guard: Guard, predicate: fn(&Value, &Value) -> bool| {
        for name in names {
            environment.add_test(*name, move |left: Value, right: Value| {
                let (left, right) = numbers::align(left, right);
                guard(&left, &right).map(|()| predicate(&left, &right))
            });
        }
    };
    let can_match: Guard = |item, wanted| if wanted.is_none() { Ok(()) } else { can_equate(item, wanted) };
    add_test(&["==", "eq", "equalto"], can_match, Value::eq);
    add_test(&["!=", "ne"], can_match, Value::ne);
    add_test(&["<", "lt", "lessthan"], can_order, Value::lt);
    add_test(&["<=", "le"], can_order, Value::le);
    add_test(&[">", "gt", "greaterthan"], can_order, Value::gt);
    add_test(&[">=", "ge"], can_order, Value::ge);
    environment
});

/// Evaluates an expression with a guard before each comparison and calculation. `environment` is [`GUARDED`],
/// or derived from it.
pub(super) fn evaluate(environment: &Environment<'_>, text: &str, scope: Value) -> Result<Value, Error> {
    let mut generator = CodeGenerator::new("query", text);
    generator.compile_expr(&machinery::parse_expr(text)?);
    let (mut instructions, _) = generator.finish();
    add_guards(&mut instructions);
    let blocks = BTreeMap::new();
    let mut printed = String::new();
    let mut output = machinery::make_string_output(&mut printed);
    let (value, _) =
        machinery::eval(environment, &instructions, scope, &blocks, &mut output, AutoEscape::None)?;
    Ok(value.unwrap_or_default())
}

/// Inserts a guard before each operator, since MiniJinja has no hook for operators. The guard and the
/// operator are appended to the program and reached by a jump, so the targets of all other jumps stay valid.
fn add_guards(program: &mut Instructions<'_>) {
    use Instruction::{
        Add, CallFunction, CompareAndPreserve, Div, Eq, Gt, Gte, In, IntDiv, Jump, LoadConst, Lt, Lte, Mul,
        Ne, Pow, Rem, Sub, UnpackList,
    };
    let end = program.add(Jump(u32::MAX));
    let mut last = end;
    for place in 0..end {
        let before = place.checked_sub(1).and_then(|before| program.get(before));
        let asks_for_none = matches!(before, Some(LoadConst(value)) if value.is_none());
        let Some(instruction) = program.get_mut(place) else { break };
        let guard = match instruction {
            Lt | Lte | Gt | Gte => GUARD_OF_ORDER,
            Eq | Ne if asks_for_none => continue,
            // The first operator of `a < b < c` cannot be inspected, so it gets the guard that is valid for
            // any operator.
            Eq | Ne | CompareAndPreserve(_) => GUARD_OF_EQUALITY,
            In => GUARD_OF_SEARCH,
            Add | Sub | IntDiv | Rem | Pow => GUARD_OF_ARITHMETIC,
            Mul => GUARD_OF_PRODUCT,
            Div => {
                *instruction = CallFunction(DIVISION, Some(2));
                continue;
            }
            _ => continue,
        };
        let operator = std::mem::replace(instruction, Jump(last + 1));
        for moved in [CallFunction(guard, Some(2)), UnpackList(2), operator, Jump(place + 1)] {
            last = program.add(moved);
        }
    }
}

/// Checks that two values can be ordered. Strings that spell numbers are refused, because they would be
/// ordered by their first digits.
fn can_order(left: &Value, right: &Value) -> Result<(), Error> {
    numbers::can_compare(left, right)?;
    let spells_number = |text: &str| text.starts_with("0x") || text.parse::<f64>().is_ok();
    let has_order = |value: &Value| match value.kind() {
        ValueKind::Number => !f64::try_from(value.clone()).is_ok_and(f64::is_nan),
        ValueKind::String => !value.as_str().is_some_and(spells_number),
        kind => kind == ValueKind::Seq,
    };
    let can = left.kind() == right.kind() && has_order(left) && has_order(right);
    if can { guard_items(left, right, can_order) } else { Err(mismatch(left, right)) }
}

/// Refuses to convert `null` to a number unless the user has given a default. MiniJinja would convert it to
/// 0.
fn can_convert(value: &Value, default: Option<&Value>, named: &Kwargs) -> Result<(), Error> {
    if value.is_none() && default.is_none() && !named.has("default") {
        return Err(Error::new(ErrorKind::InvalidOperation, "null is not a number"));
    }
    Ok(())
}

/// Applies a guard to each pair of items if both values are lists, which are compared item by item.
fn guard_items(left: &Value, right: &Value, guard: Guard) -> Result<(), Error> {
    if left.kind() != ValueKind::Seq || right.kind() != ValueKind::Seq {
        return Ok(());
    }
    left.try_iter()?.zip(right.try_iter()?).try_for_each(|(left, right)| guard(&left, &right))
}

/// Checks `wanted in list`. At least one item must be of a kind that can equal `wanted`.
fn can_search(wanted: &Value, list: &Value) -> Result<(), Error> {
    if !matches!(list.kind(), ValueKind::Seq | ValueKind::Iterable) {
        return Ok(());
    }
    list.try_iter()?.map(|item| can_equate(wanted, &item)).reduce(Result::or).unwrap_or(Ok(()))
}

fn can_order_all(items: &Value, named: &Kwargs) -> Result<(), Error> {
    let keys = fields::values(items, named.peek("attribute")?)?;
    keys.windows(2).try_for_each(|pair| can_order(&pair[0], &pair[1]))
}

/// Checks that two values are of kinds that can be equal.
///
/// Comparing with `false` is allowed, because an API may return `false` in place of a value. A `null` that
/// reaches this function comes from an answer, and is not a literal `none`.
fn can_equate(left: &Value, right: &Value) -> Result<(), Error> {
    use ValueKind::{Bool, Iterable, Map, Number, Seq, String};
    numbers::can_compare(left, right)?;
    let never_equals = |one: &Value, other: &Value| match one.kind() {
        Number => matches!(other.kind(), String | Seq | Iterable | Map | ValueKind::None),
        Bool => other.is_none() || matches!(other.as_str(), Some("true" | "false")),
        _ => false,
    };
    if never_equals(left, right) || never_equals(right, left) {
        Err(mismatch(left, right))
    } else {
        guard_items(left, right, can_equate)
    }
}

/// Implements a strict `bool` filter. In Jinja, every non-empty string is true, including `"false"` and
/// `"0"`.
fn to_bool(state: &State, value: &Value) -> Result<bool, Error> {
    match value.as_str().map(str::to_ascii_lowercase).as_deref() {
        None => filters::bool(state, value),
        Some("true") => Ok(true),
        Some("false" | "") => Ok(false),
        Some(_) => {
            let text = "`bool` accepts only the strings `true` and `false`; compare others with `==`";
            Err(Error::new(ErrorKind::InvalidOperation, text))
        }
    }
}

fn mismatch(left: &Value, right: &Value) -> Error {
    let [left, right] = [left, right].map(|value| format!("{value:?}").chars().take(60).collect::<String>());
    let hint = "`| number` and `| float` convert a string, and `| length` counts the items of a list";
    Error::new(ErrorKind::InvalidOperation, format!("{left} cannot be compared with {right}; {hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::language::{json, rewrite};

    fn of(text: &str) -> Option<bool> {
        let answer = br#"{"one": 1, "nine": "9", "ten": "10", "null": null, "list": ["1"], "map": {}}"#;
        evaluate(&GUARDED, &rewrite::expression(text).unwrap().source, json::parse(answer).unwrap())
            .ok()
            .map(|value| value.is_true())
    }

    #[test]
    fn what_would_be_true_whatever_the_node_says_is_an_error() {
        for text in [
            "nine > 100",
            "nine != 9",
            "not nine == 9",
            "nine > ten",
            "null < 2",
            "null != 0",
            "'0' | bool",
            "0 != null",
            "null != false",
            "null | float < 5",
            "null | int < 5",
            "null is not in [0, 1]",
            "null not in range(3)",
            "([{'a': null}, {'a': 1}] | max(attribute='a')).a < 5",
            "null | int(base=16) < 5",
            "[null] | map('float') | sum < 5",
            "null not in [0, 1]",
            "nine not in [9]",
            "[null, 1] | max < 5",
            "[null] < [5]",
            "[null] != [0]",
            "map.typo is not none",
            "one != null",
            "null < 1 < 2",
            "[{'a': 1}] | selectattr('typo') | list | length == 0",
            "[{'a': {'b': 1}}, {'a': {}}] | selectattr('a.b') | list | length == 1",
            "list > 50",
            "nine > 100 > one",
            "map.typo != 0",
            "list | select('lt', 5) | list | length == 0",
        ] {
            assert_eq!(of(text), None, "{text}");
        }
    }

    #[test]
    fn other_comparisons_keep_their_meaning() {
        for (text, expected) in [
            ("nine | number < ten | number", true),
            ("one > 1.5", false),
            ("0 < one <= 1", true),
            ("2 < one < 5", false),
            ("one != none and null == none and map != false and nine == '9'", true),
            ("one == 1 or nine > 1", true),
            ("(one if one > 5 else 7) >= 7", true),
            ("one is lt 2", true),
            (
                "one is in [1] and one in range(3) and ([{'a': 2}, {'a': 1}] | min(attribute='a')).a == 1",
                true,
            ),
            ("'true' | bool and one | bool and not ('false' | bool)", true),
            ("nine | float == 9 and null | int(7) == 7 and [one, 3] | max == 3", true),
            ("null in [0, none] and one not in [] and '1' in ten and null is none and [one] < [2]", true),
            ("[one, null] | select('ne', none) | list | length == 1", true),
            ("[{'a': {'b': 1}}, {'a': {'b': 0}}] | selectattr('a.b') | list | length == 1", true),
            ("[map] | selectattr('a', 'defined') | rejectattr('a') | list | length == 0", true),
        ] {
            assert_eq!(of(text), Some(expected), "{text}");
        }
    }
}
