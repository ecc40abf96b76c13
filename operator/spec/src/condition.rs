//! Evaluates the `if` of a sidecar or of a Chain's check, and a number that such a condition chooses.
//!
//! The result decides what an experiment may name, so it is needed while a file is validated. MiniJinja only
//! parses the text here, because an arbitrary expression may take any amount of memory unless a worker evaluates it.
//! The part that is supported means the same as in any other expression.

use std::ops::RangeInclusive;

use minijinja::{
    machinery::{
        ast::{BinOpKind, Expr, UnaryOpKind},
        parse_expr,
    },
    value::ValueKind,
};

use crate::{
    Chain, Declaration, NodeGroup, Parameter, ParameterType, ParameterValue, Role, Testnet, suggest,
};

/// These limits bound the recursion of the parser and of the evaluation.
pub(crate) const MAX_LENGTH: usize = 512;
const MAX_BRACKETS: usize = 16;

const UNSUPPORTED: &str = "can only compare `parameters.NAME`, `node.role` or `node.group` with constants: use \
                           `==`, `!=`, `in [...]`, `and`, `or` and `not`";

fn parse(text: &str) -> Result<Expr<'_>, String> {
    let text = text.trim();
    if text.starts_with("{{") {
        return Err("is an expression, not a template: write it without `{{ }}`".to_owned());
    }
    if text.len() > MAX_LENGTH || text.matches(['(', '[', '{']).count() > MAX_BRACKETS {
        return Err(format!(
            "is too long: at most {MAX_LENGTH} characters and {MAX_BRACKETS} pairs of brackets are allowed"
        ));
    }
    parse_expr(text).map_err(|error| format!("{}: {}", error.kind(), error.detail().unwrap_or_default()))
}

/// The values that a condition can read, which are the same for all nodes of a group.
pub(crate) struct Facts<'a> {
    pub chain: &'a Declaration,
    /// The fields that set parameters, of which the first has the highest precedence.
    pub settings: Vec<&'a Chain>,
    pub role: Role,
    pub group: &'a str,
}

impl<'a> Facts<'a> {
    /// Returns the values of a group that runs this Chain.
    pub fn of(chain: &'a Declaration, testnet: &'a Testnet, group: &'a NodeGroup) -> Self {
        let settings = group.chain.iter().chain([testnet.chain_of(group)]).collect();
        Self { chain, settings, role: group.role, group: &group.name }
    }

    /// Returns values with which the conditions of a Chain can be checked without a testnet.
    pub fn sample(chain: &'a Declaration) -> Self {
        Self { chain, settings: Vec::new(), role: Role::Validator, group: "" }
    }

    /// Evaluates all branches of a condition, so that an error does not depend on the values. The error is a
    /// message for the user.
    pub fn satisfy(&self, condition: &str) -> Result<bool, String> {
        self.truth(&parse(condition)?)
    }

    /// Evaluates `NUMBER if CONDITION else NUMBER`. Each number must be in the range, also if it is not chosen.
    pub fn choose(&self, choice: &str, range: &RangeInclusive<u32>) -> Result<u32, String> {
        self.number(&parse(choice)?, range)
    }

    fn number(&self, expression: &Expr<'_>, range: &RangeInclusive<u32>) -> Result<u32, String> {
        match expression {
            Expr::IfExpr(choice) if let Some(otherwise) = &choice.false_expr => {
                let (first, second) =
                    (self.number(&choice.true_expr, range)?, self.number(otherwise, range)?);
                Ok(if self.truth(&choice.test_expr)? { first } else { second })
            }
            Expr::Const(constant) if constant.value.is_integer() => (u32::try_from(constant.value.clone())
                .ok())
            .filter(|number| range.contains(number))
            .ok_or_else(|| format!("must be between {} and {}", range.start(), range.end())),
            _ => {
                Err("must be a whole number, or a choice such as `32 if parameters.fast else 128`".to_owned())
            }
        }
    }

    fn truth(&self, expression: &Expr<'_>) -> Result<bool, String> {
        match expression {
            Expr::Const(constant) => Ok(constant.value.is_true()),
            Expr::UnaryOp(unary) if matches!(unary.op, UnaryOpKind::Not) => Ok(!self.truth(&unary.expr)?),
            Expr::BinOp(binary) => match (&binary.op, &binary.left, &binary.right) {
                (BinOpKind::ScAnd, left, right) => Ok(self.truth(left)? & self.truth(right)?),
                (BinOpKind::ScOr, left, right) => Ok(self.truth(left)? | self.truth(right)?),
                (BinOpKind::Eq, left, right) => self.equals(left, right),
                (BinOpKind::Ne, left, right) => Ok(!self.equals(left, right)?),
                (BinOpKind::In, left, Expr::List(list)) if !list.items.is_empty() => {
                    list.items.iter().try_fold(false, |found, item| Ok(found | self.equals(left, item)?))
                }
                _ => Err(UNSUPPORTED.to_owned()),
            },
            variable => self.with_variable(variable, |_, value| {
                Ok(match value {
                    None | Some(ParameterValue::Unread { .. }) => false,
                    Some(ParameterValue::Boolean(value)) => *value,
                    Some(ParameterValue::Integer(number)) => *number != 0,
                    Some(ParameterValue::String(text)) => !text.is_empty(),
                })
            }),
        }
    }

    /// Refuses a constant that the variable can never have, because a typo would silently drop a process.
    fn equals(&self, left: &Expr<'_>, right: &Expr<'_>) -> Result<bool, String> {
        let ((variable, Expr::Const(constant)) | (Expr::Const(constant), variable)) = (left, right) else {
            return Err(UNSUPPORTED.to_owned());
        };
        let constant = match constant.value.kind() {
            ValueKind::Bool => Some(ParameterValue::Boolean(constant.value.is_true())),
            ValueKind::Number => constant.value.as_i64().map(ParameterValue::Integer),
            _ => constant.value.as_str().map(|text| ParameterValue::String(text.to_owned())),
        };
        let constant = constant.ok_or(UNSUPPORTED)?;
        self.with_variable(variable, |declared, value| {
            declared.mismatch(&constant).map_or(Ok(value == Some(&constant)), Err)
        })
    }

    /// Calls `read` with a variable's declaration and value. Only an invalid testnet leaves it without a value.
    fn with_variable(
        &self,
        variable: &Expr<'_>,
        read: impl FnOnce(&Parameter, Option<&ParameterValue>) -> Result<bool, String>,
    ) -> Result<bool, String> {
        let Expr::GetAttr(field) = variable else { return Err(UNSUPPORTED.to_owned()) };
        let Expr::Var(owner) = &field.expr else { return Err(UNSUPPORTED.to_owned()) };
        let text = |text: &str| ParameterValue::String(text.to_owned());
        let one_of = |values| Parameter {
            kind: ParameterType::String,
            about: None,
            default: None,
            example: None,
            values,
        };
        match (owner.id, field.name) {
            ("node", "role") => {
                read(&one_of(Role::ALL.map(Role::as_str).map(text).into()), Some(&text(self.role.as_str())))
            }
            ("node", "group") => read(&one_of(Vec::new()), Some(&text(self.group))),
            ("parameters", name) => {
                let declared = self.chain.parameters.get(name).ok_or_else(|| {
                    let known: Vec<&str> = self.chain.parameters.keys().map(String::as_str).collect();
                    if known.is_empty() {
                        return format!("the Chain has no parameter `{name}`: declare it in `parameters`");
                    }
                    suggest::unknown("parameter", name, &known)
                })?;
                let given = self.settings.iter().find_map(|chain| chain.parameters().get(name));
                read(declared, given.or(declared.default.as_ref()))
            }
            _ => Err(UNSUPPORTED.to_owned()),
        }
    }
}
