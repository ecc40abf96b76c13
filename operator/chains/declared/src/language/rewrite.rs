//! Rewrites an expression or a template into its strict form, and checks the name of each filter, test and
//! function that it calls.
//!
//! MiniJinja has no hook for reading a field. This module therefore prints the syntax tree as source again,
//! and adds a guard from [`super::fields`] after everything that can give a missing value. For example,
//! `a.b is true` becomes ``a.b|__required("the field `b`") is true``. Only the input of `default` and
//! `defined` gets no guard, so a missing value cannot reach any other filter, test, operator or list.
//!
//! The *inline* form of an expression also has the size guards of [`super::inline`].

mod statements;

use std::collections::{BTreeSet, HashSet};

use minijinja::{
    Error, Value,
    machinery::{
        self, Span,
        ast::{self, BinOpKind, CallArg, CompareOpKind, Expr, UnaryOpKind},
    },
};

use super::{
    TEMPLATES,
    calls::CALLS,
    fields::{DEFAULT_FILTERS, DEFINED_TESTS, ITEMS_GUARD, VALUE_GUARD},
    inline::{self, FILTER_ARGUMENT, Limit, OPERAND},
    signatures::{self, Arguments, Kind},
};

/// The result of a rewrite.
#[derive(Default)]
pub(super) struct Rewritten {
    pub source: String,
    /// The error message for the first unknown name or argument, and its line.
    pub wrong_call: Option<(String, usize)>,
    /// The number of line breaks in `source`.
    lines: usize,
    /// Whether slices are printed as `a[[start, stop, step]]`. See [`variables_of_template`].
    has_slices_as_items: bool,
    /// The variables and functions that are used outside of a sliced value, and those that are used in one.
    pub names: BTreeSet<String>,
    pub sliced_names: BTreeSet<String>,
    /// The named ports to which calls go.
    pub ports: BTreeSet<String>,
    /// The macros that the template has declared so far.
    macros: BTreeSet<String>,
    has_size_guards: bool,
    /// Whether the source uses something for which size guards are not enough.
    needs_worker: bool,
}

/// The part of a value that may be missing, because its consumer handles that case.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Optional {
    Nothing,
    Value,
    Items,
}

/// The precedence of printed source, from loosest to tightest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Binding {
    Operator,
    Filter,
    Postfix,
}

/// Rewrites an expression. The value of the whole expression gets no guard, because the caller reports what
/// it expected instead.
pub(super) fn expression(text: &str) -> Result<Rewritten, Error> {
    let mut rewritten = Rewritten::default();
    rewritten.source = rewritten.print(&machinery::parse_expr(text)?, Optional::Value, Binding::Operator);
    Ok(rewritten)
}

/// Rewrites a template. Each statement stays on its line, so that errors name the line of the original.
pub(super) fn template(text: &str) -> Result<Rewritten, Error> {
    let mut rewritten = Rewritten::default();
    rewritten.statement(&machinery::parse(text, "template", TEMPLATES.syntax().clone())?);
    Ok(rewritten)
}

/// Returns the inline form of an expression, if it has one.
pub(super) fn inline(expr: &Expr<'_>) -> Option<String> {
    let mut rewritten = Rewritten { has_size_guards: true, ..Rewritten::default() };
    let source = rewritten.print(expr, Optional::Value, Binding::Operator);
    (!rewritten.needs_worker).then_some(source)
}

/// Returns the variables and functions that a template uses, except for the variables that it sets itself.
///
/// MiniJinja's own list omits everything that is sliced, such as `a` in `a[1:]`, so this passes it a source
/// without slices.
pub(super) fn variables_of_template(text: &str) -> Result<HashSet<String>, Error> {
    let mut rewritten = Rewritten { has_slices_as_items: true, ..Rewritten::default() };
    rewritten.statement(&machinery::parse(text, "template", TEMPLATES.syntax().clone())?);
    Ok(TEMPLATES.template_from_str(&rewritten.source)?.undeclared_variables(false))
}

impl Rewritten {
    /// Prints an expression with its guard, in parentheses unless it binds as tightly as `wanted`.
    fn print(&mut self, expr: &Expr<'_>, optional: Optional, wanted: Binding) -> String {
        let (mut text, mut binding) = self.unguarded(expr, optional);
        if let Some((guard, what)) = guard_of(expr, optional) {
            text = format!("{text}|{guard}({})", quoted(&what));
            binding = Binding::Filter;
        }
        if binding < wanted { format!("({text})") } else { text }
    }

    /// Prints the input of a step, with a size guard in the inline form.
    fn limited(&mut self, expr: &Expr<'_>, optional: Optional, wanted: Binding, limit: Limit) -> String {
        match limit.guard().filter(|_| self.has_size_guards && !inline::is_small(expr)) {
            Some(guard) => self.print(expr, optional, Binding::Filter) + &guard,
            None => self.print(expr, optional, wanted),
        }
    }

    fn operand(&mut self, expr: &Expr<'_>) -> String {
        self.limited(expr, Optional::Nothing, Binding::Filter, OPERAND)
    }

    /// Prints the `a` in `a.b`. It needs no guard, because MiniJinja itself refuses to read a field of a
    /// missing value, and names that value.
    fn base(&mut self, expr: &Expr<'_>) -> String {
        self.print(expr, Optional::Value, Binding::Postfix)
    }

    fn unguarded(&mut self, expr: &Expr<'_>, optional: Optional) -> (String, Binding) {
        let binding = match expr {
            Expr::UnaryOp(_) | Expr::BinOp(_) | Expr::Compare(_) | Expr::IfExpr(_) => Binding::Operator,
            Expr::Const(_) | Expr::Filter(_) | Expr::Test(_) => Binding::Filter,
            _ => Binding::Postfix,
        };
        let text = match expr {
            Expr::Var(variable) => {
                self.names.insert(variable.id.to_owned());
                variable.id.to_owned()
            }
            Expr::Const(constant) => literal(&constant.value),
            Expr::GetAttr(get) => format!("{}.{}", self.base(&get.expr), get.name),
            Expr::GetItem(get) => format!("{}[{}]", self.base(&get.expr), self.operand(&get.subscript_expr)),
            Expr::Slice(slice) => {
                let outside = std::mem::take(&mut self.names);
                let base = self.base(&slice.expr);
                self.sliced_names.extend(std::mem::replace(&mut self.names, outside));
                let bounds = [&slice.start, &slice.stop, &slice.step].map(|bound| {
                    bound.as_ref().map_or_else(|| "none".to_owned(), |bound| self.operand(bound))
                });
                if self.has_slices_as_items {
                    format!("{base}[[{}]]", bounds.join(", "))
                } else {
                    format!("{base}[{}]", bounds.join(":"))
                }
            }
            Expr::UnaryOp(unary) => {
                let sign = if matches!(unary.op, UnaryOpKind::Not) { "not " } else { "-" };
                format!("{sign}{}", self.print(&unary.expr, Optional::Nothing, Binding::Postfix))
            }
            Expr::BinOp(binary) => {
                let text = self.binary(binary, optional);
                // A repeated list is lazy, so it costs no fuel however long it is.
                let may_repeat = self.has_size_guards && matches!(binary.op, BinOpKind::Mul);
                match OPERAND.guard().filter(|_| may_repeat && !inline::is_small(expr)) {
                    Some(guard) => format!("({text}){guard}"),
                    None => text,
                }
            }
            Expr::Compare(chain) => {
                let mut parts = vec![self.operand(&chain.expr)];
                for step in &chain.ops {
                    parts.extend([comparison(step.op).to_owned(), self.operand(&step.expr)]);
                }
                parts.join(" ")
            }
            Expr::IfExpr(choice) => {
                let then = self.print(&choice.true_expr, optional, Binding::Filter);
                let condition = self.print(&choice.test_expr, Optional::Nothing, Binding::Filter);
                let text = format!("{then} if {condition}");
                match &choice.false_expr {
                    Some(other) => format!("{text} else {}", self.print(other, optional, Binding::Operator)),
                    None => text,
                }
            }
            Expr::Filter(filter) => self.filter(filter, optional),
            Expr::Test(test) => {
                let input =
                    if DEFINED_TESTS.contains(&test.name) { Optional::Value } else { Optional::Nothing };
                let input = self.limited(&test.expr, input, Binding::Filter, inline::test_input(test.name));
                self.check(Kind::Test, test.name, &test.args, test.span());
                format!(
                    "{input} is {}({})",
                    test.name,
                    self.arguments(&test.args, Optional::Nothing, OPERAND)
                )
            }
            Expr::Call(call) => self.call(call),
            Expr::List(list) => format!("[{}]", self.items(&list.items, optional)),
            Expr::Tuple(tuple) => format!("({})", self.items(&tuple.items, optional)),
            Expr::Map(map) => {
                let pair = |(key, value)| format!("{}: {}", self.operand(key), self.operand(value));
                format!("{{ {} }}", map.keys.iter().zip(&map.values).map(pair).collect::<Vec<_>>().join(", "))
            }
        };
        (text, binding)
    }

    fn binary(&mut self, binary: &ast::BinOp<'_>, optional: Optional) -> String {
        let sign = operator(binary.op);
        // Parentheses around each step of a long `a ~ b ~ c` would exceed the parser's limit on nesting.
        let continues = matches!(sign, "~" | "+" | "-" | "*" | "and" | "or")
            && matches!(&binary.left, Expr::BinOp(left) if operator(left.op) == sign);
        let is_choice = matches!(binary.op, BinOpKind::ScAnd | BinOpKind::ScOr);
        let (of_right, limit) =
            if is_choice { (optional, Limit::None) } else { (Optional::Nothing, OPERAND) };
        let left = if continues {
            self.print(&binary.left, Optional::Nothing, Binding::Operator)
        } else {
            self.limited(&binary.left, Optional::Nothing, Binding::Filter, limit)
        };
        let right = self.limited(&binary.right, of_right, Binding::Filter, limit);
        format!("{left} {sign} {right}")
    }

    fn filter(&mut self, filter: &ast::Spanned<ast::Filter<'_>>, optional: Optional) -> String {
        let is_default = DEFAULT_FILTERS.contains(&filter.name);
        let input = match (filter.name, filter.args.first().and_then(positional_text)) {
            _ if is_default => Optional::Value,
            ("select" | "reject", Some(test)) if DEFINED_TESTS.contains(&test) => Optional::Items,
            ("map", Some(name)) if DEFAULT_FILTERS.contains(&name) => Optional::Items,
            ("list", _) if optional == Optional::Items => Optional::Items,
            _ => Optional::Nothing,
        };
        let limit = inline::filter_input(filter.name, &filter.args);
        self.needs_worker |= limit.is_none();
        let limit = limit.unwrap_or(Limit::None);
        // The first filter of a `{% filter %}` block has no input.
        let input = filter.expr.as_ref().map(|expr| self.limited(expr, input, Binding::Filter, limit) + "|");
        self.check(Kind::Filter, filter.name, &filter.args, filter.span());
        // In `a | default(b)`, `b` matters only if it becomes the result, which has a guard of its own.
        let arguments = self.arguments(
            &filter.args,
            if is_default { Optional::Value } else { Optional::Nothing },
            FILTER_ARGUMENT,
        );
        format!("{}{}({arguments})", input.unwrap_or_default(), filter.name)
    }

    fn call(&mut self, call: &ast::Spanned<ast::Call<'_>>) -> String {
        let callee = self.base(&call.expr);
        self.needs_worker |= !CALLS.contains(&callee.as_str());
        match &call.expr {
            Expr::Var(function) if self.macros.contains(function.id) => {}
            Expr::Var(function) => {
                self.check(Kind::Function, function.id, &call.args, call.span());
                if let Some(port) = port_of(function.id, &call.args) {
                    self.note_port(port, call.span());
                }
            }
            Expr::GetAttr(method) if !matches!(callee.as_str(), "loop.cycle" | "loop.changed") => {
                let problem = format!("unknown method `{}`: use a filter or a test instead", method.name);
                self.report(problem, call.span());
            }
            _ => {}
        }
        format!("{callee}({})", self.arguments(&call.args, Optional::Nothing, OPERAND))
    }

    /// Prints the items of a list or tuple. Each item ends with a comma, which a tuple of one item requires.
    fn items(&mut self, items: &[Expr<'_>], of_list: Optional) -> String {
        let optional = if of_list == Optional::Items { Optional::Value } else { Optional::Nothing };
        items.iter().map(|item| self.print(item, optional, Binding::Operator) + ",").collect()
    }

    fn arguments(&mut self, arguments: &[CallArg<'_>], optional: Optional, limit: Limit) -> String {
        let print = |argument: &CallArg<'_>| {
            let (prefix, value) = match argument {
                CallArg::Pos(value) => return self.limited(value, optional, Binding::Operator, limit),
                CallArg::Kwarg(name, value) => (format!("{name}="), value),
                CallArg::PosSplat(list) => ("*".to_owned(), list),
                CallArg::KwargSplat(map) => ("**".to_owned(), map),
            };
            self.needs_worker |= prefix.starts_with('*');
            prefix + &self.limited(value, Optional::Nothing, Binding::Filter, limit)
        };
        arguments.iter().map(print).collect::<Vec<_>>().join(", ")
    }

    fn check(&mut self, kind: Kind, name: &str, arguments: &[CallArg<'_>], span: Span) {
        let mut positional = Vec::new();
        let mut keywords = Vec::new();
        let mut has_splat = false;
        for argument in arguments {
            match argument {
                CallArg::Pos(value) => positional.push(constant_text(value)),
                CallArg::Kwarg(keyword, _) => keywords.push(*keyword),
                CallArg::PosSplat(_) | CallArg::KwargSplat(_) => has_splat = true,
            }
        }
        let arguments = Arguments { positional: &positional, keywords: &keywords, has_splat };
        if let Err(problem) = signatures::check(kind, name, arguments) {
            self.report(problem, span);
        }
    }

    fn note_port(&mut self, port: &Expr<'_>, span: Span) {
        if let Some(name) = constant_text(port) {
            self.ports.insert(name.to_owned());
        } else {
            self.report(
                "the port must be a name from `ports.named` in quotes, such as `'beacon'`".to_owned(),
                span,
            );
        }
    }

    fn report(&mut self, problem: String, span: Span) {
        self.wrong_call.get_or_insert((problem, span.start_line.into()));
    }
}

/// Returns the guard that an expression needs, if any, and how its error describes the missing value.
fn guard_of(expr: &Expr<'_>, optional: Optional) -> Option<(&'static str, String)> {
    let what = match expr {
        Expr::Filter(filter) if filter.name == "map" => {
            let attribute = filter.args.iter().find_map(|argument| match argument {
                CallArg::Kwarg("attribute", field) => constant_text(field),
                _ => None,
            });
            let what = attribute.map_or_else(
                || "an item of `map`".to_owned(),
                |field| format!("the field `{field}` of an item"),
            );
            return (optional != Optional::Items).then_some((ITEMS_GUARD, what));
        }
        _ if optional == Optional::Value => return None,
        Expr::Var(variable) => format!("the value of `{}`", variable.id),
        Expr::GetAttr(get) => format!("the field `{}`", get.name),
        Expr::GetItem(get) => match &get.subscript_expr {
            Expr::Const(key) => format!("the item `{}`", key.value),
            _ => "an item in `[...]`".to_owned(),
        },
        Expr::Filter(filter) => match (filter.name, filter.args.first()) {
            ("attr", Some(CallArg::Pos(Expr::Const(field)))) => format!("the field `{}`", field.value),
            ("default" | "d", Some(CallArg::Pos(fallback))) => {
                let nested = guard_of(fallback, Optional::Nothing).filter(|(guard, _)| *guard == VALUE_GUARD);
                nested.map_or_else(|| "the argument of `default`".to_owned(), |(_, what)| what)
            }
            ("attr" | "first" | "last" | "max" | "min", _) => format!("the result of `{}`", filter.name),
            _ => return None,
        },
        _ => return None,
    };
    Some((VALUE_GUARD, what))
}

/// Returns the argument with which a call of the node chooses a port.
fn port_of<'a, 's>(function: &str, arguments: &'a [CallArg<'s>]) -> Option<&'a Expr<'s>> {
    arguments.iter().find_map(|argument| match (function, argument) {
        ("rpcAt", CallArg::Pos(port))
        | ("get" | "exists" | "post" | "put" | "metric", CallArg::Kwarg("port", port)) => Some(port),
        _ => None,
    })
}

fn constant_text<'a>(expr: &'a Expr<'_>) -> Option<&'a str> {
    if let Expr::Const(constant) = expr { constant.value.as_str() } else { None }
}

fn positional_text<'a>(argument: &'a CallArg<'_>) -> Option<&'a str> {
    if let CallArg::Pos(value) = argument { constant_text(value) } else { None }
}

/// Returns a string literal. MiniJinja understands JSON's escapes.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn literal(value: &Value) -> String {
    match (value.as_str(), f64::try_from(value.clone())) {
        (Some(text), _) => quoted(text),
        (_, Ok(float)) if float.is_infinite() => "1e999".to_owned(),
        (_, Ok(float)) if !value.is_integer() => format!("{float:?}"),
        _ => value.to_string(),
    }
}

fn operator(kind: BinOpKind) -> &'static str {
    match kind {
        BinOpKind::Eq => "==",
        BinOpKind::Ne => "!=",
        BinOpKind::Lt => "<",
        BinOpKind::Lte => "<=",
        BinOpKind::Gt => ">",
        BinOpKind::Gte => ">=",
        BinOpKind::In => "in",
        BinOpKind::ScAnd => "and",
        BinOpKind::ScOr => "or",
        BinOpKind::Add => "+",
        BinOpKind::Sub => "-",
        BinOpKind::Mul => "*",
        BinOpKind::Div => "/",
        BinOpKind::FloorDiv => "//",
        BinOpKind::Rem => "%",
        BinOpKind::Pow => "**",
        BinOpKind::Concat => "~",
    }
}

fn comparison(kind: CompareOpKind) -> &'static str {
    match kind {
        CompareOpKind::Eq => "==",
        CompareOpKind::Ne => "!=",
        CompareOpKind::Lt => "<",
        CompareOpKind::Lte => "<=",
        CompareOpKind::Gt => ">",
        CompareOpKind::Gte => ">=",
        CompareOpKind::In => "in",
        CompareOpKind::NotIn => "not in",
    }
}

#[cfg(test)]
mod tests;
