//! Decides which evaluations are certain to be small, so that they can run in this process.
//!
//! Sending each block to a [worker](super::worker) would make reading blocks slower. MiniJinja's fuel already
//! counts the bytes that an evaluation creates, but often only after it has created them. An expression may
//! therefore run inline only if no single step can create much: it uses nothing but the filters listed here,
//! and [`super::rewrite`] puts a size guard before each step that expands its input.
//!
//! This is only a shortcut, and never refuses anything. If a name is not listed, a guard fails or the fuel
//! runs out, the evaluation starts again in a worker.

use minijinja::{
    Environment, Error, ErrorKind, State, Value,
    machinery::ast::{BinOpKind, CallArg, Expr},
    value::ValueKind,
};

use super::size;

/// The fuel of an inline evaluation, which pays for about 48 MB.
const FUEL: u64 = 750_000;
const BYTES_PER_FUEL: usize = 64;
/// The length of the longest expression that is parsed in this process. A long chain of operators makes a
/// deep syntax tree, which could overflow the stack.
pub(super) const MAX_TEXT: usize = 600;

/// A size limit for the input of one step.
#[derive(Clone, Copy)]
pub(super) enum Limit {
    /// The step only refers to its input, or pays fuel for each item before it uses it.
    None,
    Whole(usize),
    EachItem(usize),
}

/// The limit for steps whose output is a few times as large as their input.
const CONVERTED: usize = 2 << 20;
/// The limit for steps that can turn each byte into a value.
const SPLIT: usize = 128 << 10;
/// The limit for steps that can turn each byte into a copy of an argument.
const REPEATED: usize = 16 << 10;
/// The limit for operands, and for the arguments of calls and tests.
pub(super) const OPERAND: Limit = Limit::Whole(CONVERTED);
/// The limit for the arguments of filters. No constant in a text of [`MAX_TEXT`] exceeds it.
pub(super) const FILTER_ARGUMENT: Limit = Limit::Whole(1 << 10);

const SIZE_GUARD: &str = "__at_most";
const ITEM_SIZE_GUARD: &str = "__each_at_most";

impl Limit {
    /// Returns the source of the filter that enforces the limit.
    pub fn guard(self) -> Option<String> {
        match self {
            Self::None => None,
            Self::Whole(bytes) => Some(format!("|{SIZE_GUARD}({bytes})")),
            Self::EachItem(bytes) => Some(format!("|{ITEM_SIZE_GUARD}({bytes})")),
        }
    }
}

/// Returns the limit for a filter's input, or `None` if the filter always needs a worker.
pub(super) fn filter_input(name: &str, arguments: &[CallArg<'_>]) -> Option<Limit> {
    Some(match (name, arguments) {
        ("attr" | "bool" | "count" | "d" | "default" | "first" | "last" | "length" | "list", _) => {
            Limit::None
        }
        ("map", _) if arguments.iter().all(|argument| matches!(argument, CallArg::Kwarg(..))) => Limit::None,
        // Fuel counts only the top level of a result, so these could build a lot for each item.
        ("map", [CallArg::Pos(Expr::Const(inner)), ..])
            if matches!(inner.value.as_str(), Some("fromjson" | "map" | "split")) =>
        {
            return None;
        }
        ("map", [CallArg::Pos(Expr::Const(inner)), rest @ ..]) => {
            match filter_input(inner.value.as_str()?, rest)? {
                Limit::None => Limit::None,
                Limit::Whole(bytes) => Limit::EachItem(bytes),
                Limit::EachItem(_) => return None,
            }
        }
        ("reject" | "rejectattr" | "select" | "selectattr", _) => Limit::EachItem(CONVERTED),
        (
            "abs" | "at" | "base64" | "float" | "hex" | "int" | "keccak256" | "lower" | "number" | "sha256"
            | "string" | "trim" | "unbase64" | "unhex" | "upper" | "urlencode",
            _,
        )
        | ("tojson", []) => OPERAND,
        ("max" | "min" | "split" | "unique", _) | ("sort" | "sum", []) => Limit::Whole(SPLIT),
        ("fromjson" | "join" | "replace", _) => Limit::Whole(REPEATED),
        _ => return None,
    })
}

/// Returns the limit for a test's input.
pub(super) fn test_input(name: &str) -> Limit {
    if matches!(name, "defined" | "none" | "undefined") { Limit::None } else { OPERAND }
}

/// Returns whether an expression needs no guard, because it is a constant or a calculation of numbers.
pub(super) fn is_small(expr: &Expr<'_>) -> bool {
    matches!(expr, Expr::Const(_)) || is_number(expr)
}

fn is_number(expr: &Expr<'_>) -> bool {
    match expr {
        Expr::Const(constant) => constant.value.is_number(),
        Expr::UnaryOp(unary) => is_number(&unary.expr),
        Expr::BinOp(binary) => {
            !matches!(binary.op, BinOpKind::Concat) && is_number(&binary.left) && is_number(&binary.right)
        }
        _ => false,
    }
}

/// Returns whether an expression only selects a part of an answer. Its value is then counted already.
pub(super) fn is_part_of_answer(expr: &Expr<'_>) -> bool {
    match expr {
        Expr::GetAttr(get) => is_part_of_answer(&get.expr),
        Expr::GetItem(get) => is_part_of_answer(&get.expr),
        Expr::Var(variable) => variable.id == "it",
        // The only functions that run inline are the calls to a node.
        Expr::Call(_) => true,
        _ => false,
    }
}

/// Returns a copy of an environment for inline evaluations.
pub(super) fn environment(full: &Environment<'static>) -> Environment<'static> {
    let mut environment = full.clone();
    environment.set_fuel(Some(FUEL));
    environment.add_filter(SIZE_GUARD, |state: &State, value: Value, limit: usize| {
        check(state, &value, limit).map(|()| value)
    });
    environment.add_filter(ITEM_SIZE_GUARD, |state: &State, items: Value, limit: usize| {
        // One check of the whole list is much quicker, and usually enough.
        if items.kind() == ValueKind::Seq && check(state, &items, limit).is_ok() {
            return Ok(items);
        }
        // The guarded filter itself reports an input that is not a list.
        let checked = items.try_iter().into_iter().flatten().try_for_each(|item| check(state, &item, limit));
        checked.map(|()| items)
    });
    environment
}

fn check(state: &State, value: &Value, limit: usize) -> Result<(), Error> {
    let bytes = size::expanded(value, limit).ok_or(ErrorKind::OutOfFuel)?;
    // MiniJinja itself charges for the strings that a filter reads.
    state.consume_fuel(if value.kind() == ValueKind::String {
        1
    } else {
        bytes.div_ceil(BYTES_PER_FUEL) as u64
    })
}
