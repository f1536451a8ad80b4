//! Where a source file can be mutated, and how.
//!
//! A site is a piece of code with text around it that asks, at run time, whether one of its mutations is selected. Text is only put in, on
//! the same line: what panics in the copy names the line of the original.

use std::collections::BTreeMap;
use std::ops::Range;

use proc_macro2::Span;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{BinOp, Block, Expr, ImplItemFn, ItemFn, ReturnType, Signature, Stmt, TraitItemFn, Type};

/// Traits that only tell what a value is.
const TOLD: [&str; 3] = ["Debug", "Display", "Error"];

/// What the docstring of a function says if no broker runs it.
const ASIDE: [&str; 3] = ["The planted bug", "Plants a bug", "For checks"];

/// A text that goes in at an offset of the file; it may replace what stands there.
#[derive(Debug)]
pub(crate) struct Patch {
    pub(crate) at: Range<usize>,
    /// `$0` stands for the number of the site's first mutation, `$1` for that of the next.
    pub(crate) text: String,
    pub(crate) side: Side,
}

/// Where a patch stands among others at the same offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Side {
    /// Behind code that ends here.
    Close,
    /// Before code that begins here.
    Open,
    /// In the place of code.
    Instead,
}

/// A place that can be mutated in one or several ways.
#[derive(Debug)]
pub(crate) struct Site {
    /// The code, as offsets of the file.
    pub(crate) range: Range<usize>,
    /// Its line, from 1.
    pub(crate) line: usize,
    /// What each mutation does.
    pub(crate) ways: Vec<String>,
    pub(crate) patches: Vec<Patch>,
}

/// What was found in a file.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// In the order of the file; what is inside of a site stands behind it.
    pub(crate) sites: Vec<Site>,
    /// Modules of tests that stand in files of their own.
    pub(crate) tests: Vec<String>,
}

/// Finds the sites of a file. Fails if it is not Rust.
pub(crate) fn find(text: &str) -> syn::Result<Found> {
    let file = syn::parse_file(text)?;
    let mut finder = Finder { text, found: Found::default(), fixed: BTreeMap::new(), condition: None };
    finder.visit_file(&file);
    Ok(finder.found)
}

struct Finder<'a> {
    text: &'a str,
    found: Found,
    /// Variables of this function that only say whether a bug is planted, and what they are without one.
    fixed: BTreeMap<String, bool>,
    /// The expression that a whole condition is: its negation is there already.
    condition: Option<Range<usize>>,
}

fn is(way: usize) -> String {
    format!("crate::mutation::is(${way})")
}

/// Whether a chain of conditions binds names.
fn binds(expr: &Expr) -> bool {
    match expr {
        Expr::Let(_) => true,
        Expr::Binary(binary) => binds(&binary.left) || binds(&binary.right),
        _ => false,
    }
}

/// What else a function could give back, in short, and as an expression.
fn defaults(output: &ReturnType) -> Vec<(&'static str, &'static str)> {
    let ReturnType::Type(_, output) = output else { return vec![("does nothing", "")] };
    let Type::Path(path) = &**output else { return Vec::new() };
    let Some(last) = path.path.segments.last() else { return Vec::new() };
    match last.ident.to_string().as_str() {
        "bool" => vec![("returns true", "true"), ("returns false", "false")],
        "Option" => vec![("returns None", "None")],
        "Result" => vec![("returns Ok of a default", "Ok(Default::default())")],
        "Self" => Vec::new(),
        _ => vec![("returns a default", "Default::default()")],
    }
}

impl Finder<'_> {
    fn code(&self, span: Span) -> &str {
        &self.text[span.byte_range()]
    }

    /// What a condition always is in a usual build, in which no bug is planted.
    fn fixed(&self, expr: &Expr) -> Option<bool> {
        match expr {
            Expr::MethodCall(call) if call.method == "planted" => Some(false),
            Expr::Call(call) if self.code(call.func.span()) == "planted" => Some(false),
            Expr::Path(_) => self.fixed.get(self.code(expr.span())).copied(),
            // `let (true, ..) = (planted, ..)`
            Expr::Let(bound) if self.code(bound.pat.span()).starts_with("(true,") => match &*bound.expr {
                Expr::Tuple(tuple) => tuple.elems.first().and_then(|first| self.fixed(first)).filter(|holds| !holds),
                _ => None,
            },
            Expr::Paren(inner) => self.fixed(&inner.expr),
            Expr::Unary(syn::ExprUnary { op: syn::UnOp::Not(_), expr, .. }) => self.fixed(expr).map(|holds| !holds),
            Expr::Binary(syn::ExprBinary { op: op @ (BinOp::And(_) | BinOp::Or(_)), left, right, .. }) => {
                let (decides, sides) = (matches!(op, BinOp::Or(_)), [self.fixed(left), self.fixed(right)]);
                if sides.contains(&Some(decides)) { Some(decides) } else { sides[0].and(sides[1]) }
            }
            _ => None,
        }
    }

    /// What only says something to a test, or to a report: nobody misses it.
    fn told(&self, span: Span) -> bool {
        let code = self.code(span);
        code.contains("Sometimes(") || code.contains(".check(") || code.contains(".check_")
    }

    fn site(&mut self, span: Span, ways: &[&str], patches: Vec<Patch>) {
        let site = Site {
            range: span.byte_range(),
            line: span.start().line,
            ways: ways.iter().map(|way| (*way).to_owned()).collect(),
            patches,
        };
        self.found.sites.push(site);
    }

    /// Puts text before and behind a piece of code.
    fn wrap(&mut self, span: Span, ways: &[&str], open: String, close: String) {
        let Range { start, end } = span.byte_range();
        let open = Patch { at: start..start, text: open, side: Side::Open };
        let close = Patch { at: end..end, text: close, side: Side::Close };
        self.site(span, ways, vec![open, close]);
    }

    fn function(&mut self, attributes: &[syn::Attribute], signature: &Signature, body: &Block) {
        // What asserts, and what a planted bug does, are no part of a broker.
        let aside = |attribute: &syn::Attribute| ASIDE.iter().any(|words| self.code(attribute.span()).contains(words));
        let asserts = signature.ident == "check" || signature.ident.to_string().starts_with("check_");
        if signature.constness.is_some() || asserts || attributes.iter().any(aside) {
            return;
        }
        self.fixed.clear();
        let defaults = defaults(&signature.output);
        if !defaults.is_empty() && !body.stmts.is_empty() {
            let ways: Vec<&str> = defaults.iter().map(|(way, _)| *way).collect();
            let values = defaults.iter().map(|(_, value)| value).enumerate();
            let text = values.map(|(way, value)| format!(" if {} {{ return {value}; }}", is(way))).collect();
            let brace = body.brace_token.span.open();
            let end = brace.byte_range().end;
            self.site(brace, &ways, vec![Patch { at: end..end, text, side: Side::Open }]);
        }
        let unit = matches!(signature.output, ReturnType::Default);
        if let (true, Some(Stmt::Expr(last @ (Expr::Call(_) | Expr::MethodCall(_)), None))) = (unit, body.stmts.last())
        {
            self.dropped(last.span());
        }
        self.visit_block(body);
    }

    fn dropped(&mut self, span: Span) {
        if !self.told(span) {
            self.wrap(span, &["left out"], format!("if !{} {{ ", is(0)), " }".to_owned());
        }
    }

    /// The condition of a branch.
    fn condition(&mut self, expr: &Expr) {
        if !binds(expr) && self.fixed(expr).is_none() {
            let open = "crate::mutation::condition($0, ".to_owned();
            self.wrap(expr.span(), &["negated", "always true", "always false"], open, ")".to_owned());
            self.condition = Some(expr.span().byte_range());
        }
        self.visit_expr(expr);
    }

    /// `a && b` and `a || b`: each side counts.
    fn sides(&mut self, left: &Expr, right: &Expr, and: bool) {
        for (side, way) in [(left, "left side does not count"), (right, "right side does not count")] {
            if !binds(side) && self.fixed(side).is_none() {
                let close = if and { format!(") || {})", is(0)) } else { format!(") && !{})", is(0)) };
                self.wrap(side.span(), &[way], "((".to_owned(), close);
            }
        }
    }

    fn relation(&mut self, binary: &syn::ExprBinary, other: &str) {
        let whole = self.condition == Some(binary.span().byte_range());
        let negated = match binary.op {
            BinOp::Lt(_) => ">=",
            BinOp::Le(_) => ">",
            BinOp::Gt(_) => "<=",
            BinOp::Ge(_) => "<",
            BinOp::Eq(_) => "!=",
            _ => "==",
        };
        let mut ways = vec![other];
        if !whole && negated != other {
            ways.push(negated);
        }
        // A whole condition is negated as such.
        if whole && negated == other {
            return;
        }
        let op = self.code(binary.op.span()).to_owned();
        let to = |op: &str| format!("*l__ {op} *r__");
        let mutated = ways
            .iter()
            .enumerate()
            .fold(to(&op), |holds, (way, op)| format!("crate::mutation::instead(${way}, {}, {holds})", to(op)));
        let close = format!(")) {{ (l__, r__) => {mutated} }})");
        let Range { start, end } = binary.span().byte_range();
        let patches = vec![
            Patch { at: start..start, text: "(match (&(".to_owned(), side: Side::Open },
            Patch { at: binary.op.span().byte_range(), text: "), &(".to_owned(), side: Side::Instead },
            Patch { at: end..end, text: close, side: Side::Close },
        ];
        let ways: Vec<String> = ways.iter().map(|other| format!("{op} is {other}")).collect();
        self.site(binary.span(), &ways.iter().map(String::as_str).collect::<Vec<_>>(), patches);
    }

    /// A number is one more.
    fn number(&mut self, span: Span, more: &str) {
        let close = format!(" }} else {{ {} }})", self.code(span));
        let Range { start, end } = span.byte_range();
        let patches = vec![
            Patch { at: start..start, text: format!("(if {} {{ ", is(0)), side: Side::Open },
            Patch { at: start..end, text: more.to_owned(), side: Side::Instead },
            Patch { at: end..end, text: close, side: Side::Close },
        ];
        self.site(span, &["one more"], patches);
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        let attributes = match item {
            syn::Item::Mod(item) => &item.attrs,
            syn::Item::Fn(item) => &item.attrs,
            syn::Item::Impl(item) => &item.attrs,
            _ => return visit::visit_item(self, item),
        };
        let test = |attribute: &syn::Attribute| self.code(attribute.span()).starts_with("#[cfg(test");
        if !attributes.iter().any(test) {
            return visit::visit_item(self, item);
        }
        if let syn::Item::Mod(syn::ItemMod { ident, content: None, attrs, .. }) = item {
            let path = attrs.iter().find_map(|attribute| self.code(attribute.span()).strip_prefix("#[path = \""));
            let file = path.map_or_else(|| ident.to_string(), |path| path.trim_end_matches(".rs\"]").to_owned());
            self.found.tests.push(file);
        }
    }

    fn visit_item_impl(&mut self, item: &'ast syn::ItemImpl) {
        let last = item.trait_.as_ref().and_then(|(_, path, _)| path.segments.last());
        if !last.is_some_and(|last| TOLD.iter().any(|told| last.ident == told)) {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &'ast ItemFn) {
        self.function(&item.attrs, &item.sig, &item.block);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast ImplItemFn) {
        self.function(&item.attrs, &item.sig, &item.block);
    }

    fn visit_trait_item_fn(&mut self, item: &'ast TraitItemFn) {
        if let Some(body) = &item.default {
            self.function(&item.attrs, &item.sig, body);
        }
    }

    // What is worked out by the compiler can not be chosen at run time.
    fn visit_item_const(&mut self, _: &'ast syn::ItemConst) {}
    fn visit_item_static(&mut self, _: &'ast syn::ItemStatic) {}
    fn visit_impl_item_const(&mut self, _: &'ast syn::ImplItemConst) {}
    fn visit_trait_item_const(&mut self, _: &'ast syn::TraitItemConst) {}
    fn visit_item_enum(&mut self, _: &'ast syn::ItemEnum) {}
    fn visit_expr_const(&mut self, _: &'ast syn::ExprConst) {}
    fn visit_pat(&mut self, _: &'ast syn::Pat) {}
    fn visit_type(&mut self, _: &'ast Type) {}
    fn visit_attribute(&mut self, _: &'ast syn::Attribute) {}
    fn visit_macro(&mut self, _: &'ast syn::Macro) {}
    fn visit_generic_argument(&mut self, _: &'ast syn::GenericArgument) {}
    fn visit_expr_repeat(&mut self, repeat: &'ast syn::ExprRepeat) {
        self.visit_expr(&repeat.expr);
    }

    fn visit_stmt(&mut self, stmt: &'ast Stmt) {
        let droppable = match stmt {
            Stmt::Expr(Expr::Call(_) | Expr::MethodCall(_) | Expr::Try(_), Some(_)) => true,
            Stmt::Expr(Expr::Assign(assign), Some(_)) => self.fixed(&assign.right) != Some(false),
            Stmt::Expr(Expr::Binary(binary), Some(_)) => !matches!(binary.op, BinOp::Eq(_)),
            Stmt::Expr(Expr::ForLoop(_), None) => true,
            _ => false,
        };
        if droppable {
            self.dropped(stmt.span());
        }
        visit::visit_stmt(self, stmt);
    }

    fn visit_expr_if(&mut self, branch: &'ast syn::ExprIf) {
        let only_told = matches!(&branch.then_branch.stmts[..], [told] if self.told(told.span()));
        let fixed = self.fixed(&branch.cond);
        // Whether it is told matters to nobody.
        if !only_told && fixed != Some(false) {
            self.condition(&branch.cond);
            self.visit_block(&branch.then_branch);
        }
        if let Some((_, other)) = branch.else_branch.as_ref().filter(|_| fixed != Some(true)) {
            self.visit_expr(other);
        }
    }

    fn visit_local(&mut self, local: &'ast syn::Local) {
        visit::visit_local(self, local);
        let name = self.code(local.pat.span()).to_owned();
        match local.init.as_ref().and_then(|init| self.fixed(&init.expr)) {
            Some(holds) => self.fixed.insert(name, holds),
            None => self.fixed.remove(&name),
        };
    }

    // How much room a buffer has at first decides nothing.
    fn visit_expr_call(&mut self, call: &'ast syn::ExprCall) {
        if !self.code(call.func.span()).ends_with("::with_capacity") {
            visit::visit_expr_call(self, call);
        }
    }

    fn visit_expr_while(&mut self, repeated: &'ast syn::ExprWhile) {
        if !binds(&repeated.cond) {
            self.wrap(repeated.cond.span(), &["never"], format!("!{} && (", is(0)), ")".to_owned());
        }
        self.visit_expr(&repeated.cond);
        self.visit_block(&repeated.body);
    }

    fn visit_expr_match(&mut self, choice: &'ast syn::ExprMatch) {
        self.visit_expr(&choice.expr);
        let never = self.fixed(&choice.expr).map(|holds| (!holds).to_string());
        for arm in &choice.arms {
            if never.as_deref() != Some(self.code(arm.pat.span())) {
                self.visit_arm(arm);
            }
        }
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        match &arm.guard {
            Some((_, guard)) if self.fixed(guard) == Some(false) => return,
            Some((_, guard)) => self.condition(guard),
            None => {}
        }
        self.visit_expr(&arm.body);
    }

    fn visit_expr_binary(&mut self, binary: &'ast syn::ExprBinary) {
        let never = |decides| [&binary.left, &binary.right].iter().any(|side| self.fixed(side) == Some(decides));
        match binary.op {
            BinOp::And(_) if never(false) => return,
            BinOp::Or(_) if never(true) => return,
            BinOp::And(_) => self.sides(&binary.left, &binary.right, true),
            BinOp::Or(_) => self.sides(&binary.left, &binary.right, false),
            BinOp::Lt(_) => self.relation(binary, "<="),
            BinOp::Le(_) => self.relation(binary, "<"),
            BinOp::Gt(_) => self.relation(binary, ">="),
            BinOp::Ge(_) => self.relation(binary, ">"),
            BinOp::Eq(_) => self.relation(binary, "!="),
            BinOp::Ne(_) => self.relation(binary, "=="),
            _ => {}
        }
        visit::visit_expr_binary(self, binary);
    }

    fn visit_expr_lit(&mut self, literal: &'ast syn::ExprLit) {
        if let syn::Lit::Int(number) = &literal.lit
            && let Some(more) = number.base10_parse::<u128>().ok().and_then(|value| value.checked_add(1))
        {
            self.number(literal.span(), &format!("{more}{}", number.suffix()));
        }
    }

    fn visit_expr_path(&mut self, path: &'ast syn::ExprPath) {
        let name = path.path.segments.last().map(|last| last.ident.to_string()).unwrap_or_default();
        if name.len() > 1 && !name.contains(|letter: char| letter.is_lowercase()) {
            let more = format!("{} + 1", self.code(path.span()));
            self.number(path.span(), &more);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ways(text: &str) -> Vec<String> {
        let found = find(text).expect("it is Rust");
        found.sites.into_iter().flat_map(|site| site.ways).collect()
    }

    #[test]
    fn conditions_relations_statements_and_numbers_are_mutated() {
        let text = "fn f(a: u8) { if a < 5 { g(); } }";
        let expected = ["does nothing", "negated", "always true", "always false", "< is <=", "one more", "left out"];
        assert_eq!(ways(text), expected);
    }

    #[test]
    fn what_the_compiler_works_out_and_what_is_planted_stays() {
        assert_eq!(ways("const A: u8 = 5; const fn f() -> u8 { 5 }"), Vec::<String>::new());
        assert_eq!(ways("fn f() -> u8 { match x { 5 => y, _ => z } }"), ["returns a default"]);
        assert_eq!(ways("fn f() -> Self { if m.planted(X) { g(5); } }"), Vec::<String>::new());
        assert_eq!(ways("fn check(&self) { g(5); } /// The planted bug.\nfn f() { g(5); }"), Vec::<String>::new());
        assert_eq!(ways("fn f() -> Self { let m = a.planted(X); b || m }"), ["left side does not count"]);
        assert_eq!(
            ways("/// For checks.\nfn f() { g(5); } fn g() -> Self { Vec::with_capacity(5) }"),
            Vec::<String>::new()
        );
        assert_eq!(ways("#[cfg(test)] mod tests { fn f() {  g(5); } }"), Vec::<String>::new());
    }

    #[test]
    fn what_stands_beside_a_planted_bug_is_mutated_like_all_else() {
        let beside = ["negated", "always true", "always false", "left side does not count", "left out"];
        assert_eq!(ways("fn f() -> Self { if a && !m.planted(X) { g(); } }"), beside);
        assert_eq!(ways("fn f() -> Self { let p = m.planted(X); if p && a < b { g(); } else { 5 } }"), ["one more"]);
        assert_eq!(ways("fn f() -> Self { if !m.planted(X) { 5 } else { g(); } }"), ["one more"]);
        assert_eq!(ways("fn f() -> Self { match m.planted(X) { true => a < b, false => 5 } }"), ["one more"]);
    }
}
