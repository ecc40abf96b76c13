//! Prints the statements of a template.

use minijinja::machinery::{
    Span,
    ast::{Expr, Macro, Stmt},
};

use super::{Binding, Optional, Rewritten, quoted};

impl Rewritten {
    pub(super) fn statement(&mut self, statement: &Stmt<'_>) {
        match statement {
            Stmt::Template(template) => {
                // A macro may call one that is declared after it.
                for child in &template.children {
                    if let Stmt::Macro(declared) = child {
                        self.macros.insert(declared.name.to_owned());
                    }
                }
                template.children.iter().for_each(|child| self.statement(child));
            }
            Stmt::EmitRaw(text) => self.write(text.span(), &format!("{{{{ {} }}}}", quoted(text.raw))),
            Stmt::EmitExpr(emit) => {
                let value = self.operand(&emit.expr);
                self.write(emit.span(), &format!("{{{{ {value} }}}}"));
            }
            Stmt::ForLoop(each) => {
                // The loop variable is guarded where it is used.
                let items = self.print(&each.iter, Optional::Items, Binding::Filter);
                let condition =
                    each.filter_expr.as_ref().map(|condition| format!(" if {}", self.operand(condition)));
                let recursive = if each.recursive { " recursive" } else { "" };
                let head = format!(
                    "{} in {items}{}{recursive}",
                    target(&each.target),
                    condition.unwrap_or_default()
                );
                self.block(each.span(), "for", &head, &each.body, &each.else_body);
            }
            Stmt::IfCond(choice) => {
                let head = self.operand(&choice.expr);
                self.block(choice.span(), "if", &head, &choice.true_body, &choice.false_body);
            }
            Stmt::WithBlock(with) => {
                let assignments = with.assignments.iter().map(|(name, value)| self.assignment(name, value));
                let head = assignments.collect::<Vec<_>>().join(", ");
                self.block(with.span(), "with", &head, &with.body, &[]);
            }
            Stmt::Set(set) => {
                let assignment = self.assignment(&set.target, &set.expr);
                self.write(set.span(), &format!("{{% set {assignment} %}}"));
            }
            Stmt::SetBlock(set) => {
                let filter = set.filter.as_ref().map(|filter| format!("|{}", self.operand(filter)));
                self.block(
                    set.span(),
                    "set",
                    &(target(&set.target) + &filter.unwrap_or_default()),
                    &set.body,
                    &[],
                );
            }
            Stmt::AutoEscape(escape) => {
                let head = self.operand(&escape.enabled);
                self.block(escape.span(), "autoescape", &head, &escape.body, &[]);
            }
            Stmt::FilterBlock(filter) => {
                let head = self.operand(&filter.filter);
                self.block(filter.span(), "filter", &head, &filter.body, &[]);
            }
            Stmt::Macro(declared) => {
                self.macros.extend([declared.name, "caller"].map(str::to_owned));
                let head = format!("{}({})", declared.name, self.parameters(declared));
                self.block(declared.span(), "macro", &head, &declared.body, &[]);
            }
            Stmt::CallBlock(block) => {
                let head = format!("({}) {}", self.parameters(&block.macro_decl), self.call(&block.call));
                self.block(block.span(), "call", &head, &block.macro_decl.body, &[]);
            }
            Stmt::Do(run) => {
                let call = self.call(&run.call);
                self.write(run.span(), &format!("{{% do {call} %}}"));
            }
        }
    }

    fn parameters(&mut self, declared: &Macro<'_>) -> String {
        let (required, optional) = declared.args.split_at(declared.args.len() - declared.defaults.len());
        let optional =
            optional.iter().zip(&declared.defaults).map(|(name, value)| self.assignment(name, value));
        required.iter().map(target).chain(optional).collect::<Vec<_>>().join(", ")
    }

    fn assignment(&mut self, name: &Expr<'_>, value: &Expr<'_>) -> String {
        format!("{} = {}", target(name), self.print(value, Optional::Value, Binding::Filter))
    }

    fn block(&mut self, span: Span, tag: &str, head: &str, body: &[Stmt<'_>], otherwise: &[Stmt<'_>]) {
        self.write(span, &format!("{{% {tag} {head} %}}"));
        for statement in body {
            self.statement(statement);
        }
        if !otherwise.is_empty() {
            self.write(span, "{% else %}");
        }
        for statement in otherwise {
            self.statement(statement);
        }
        self.write(span, &format!("{{% end{tag} %}}"));
    }

    /// Appends text on the line of `span`. Line breaks are written inside comments, where they do not change
    /// the output.
    fn write(&mut self, span: Span, text: &str) {
        while self.lines + 1 < usize::from(span.start_line) {
            self.source.push_str("{#\n#}");
            self.lines += 1;
        }
        self.source.push_str(text);
    }
}

/// Prints what is assigned to: a variable, a field of a namespace, or several of them.
fn target(expr: &Expr<'_>) -> String {
    match expr {
        Expr::Var(variable) => variable.id.to_owned(),
        Expr::GetAttr(get) => format!("{}.{}", target(&get.expr), get.name),
        Expr::List(list) => {
            format!("({})", list.items.iter().map(|item| target(item) + ",").collect::<String>())
        }
        _ => unreachable!("the parser accepts no other target"),
    }
}
