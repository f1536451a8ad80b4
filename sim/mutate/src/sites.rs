//! Finds the sites in a source file that can be mutated.
//!
//! Each site is wrapped in code that checks at run time whether one of its mutations is selected. Patches never add
//! lines, so panics in the copy report the original line numbers.

use std::collections::BTreeMap;
use std::ops::Range;

use proc_macro2::Span;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{BinOp, Block, Expr, ImplItemFn, ItemFn, ReturnType, Signature, Stmt, TraitItemFn, Type};

use crate::table::Name;

/// Implementations of these traits are not mutated.
const FORMATTING_TRAITS: [&str; 3] = ["Debug", "Display", "Error"];

/// A function whose doc comment contains one of these does not run in a production broker and is not mutated.
const EXEMPT_MARKERS: [&str; 5] =
    ["Planted bug:", "For a planted bug:", "Enables planted bugs", "For checks", "invariant checks"];

/// Text that is inserted at an offset of the file, or that replaces a range.
#[derive(Debug)]
pub(crate) struct Patch {
    pub(crate) at: Range<usize>,
    /// `$0` is a placeholder for the number of the site's first mutation, `$1` for the second, and so on.
    pub(crate) text: String,
    pub(crate) side: Side,
}

/// Orders patches at the same offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Side {
    /// Follows code that ends here.
    Close,
    /// Precedes code that starts here.
    Open,
    /// Replaces code.
    Instead,
}

/// A piece of code with one or more mutations.
#[derive(Debug)]
pub(crate) struct Site {
    /// The code's byte range in the file.
    pub(crate) range: Range<usize>,
    /// The line where it starts, counted from 1.
    pub(crate) line: usize,
    /// A description of each mutation. These are part of a mutation's name in result tables, so they must not change.
    pub(crate) changes: Vec<String>,
    pub(crate) patches: Vec<Patch>,
}

/// The result of scanning a file.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// In source order, with nested sites after the enclosing one.
    pub(crate) sites: Vec<Site>,
    /// The test modules that are declared here and defined in separate files.
    pub(crate) tests: Vec<String>,
}

/// Finds the sites of a file. Fails on a syntax error.
pub(crate) fn find(text: &str) -> syn::Result<Found> {
    let file = syn::parse_file(text)?;
    let mut finder = Finder { text, found: Found::default(), fixed: BTreeMap::new(), condition: None };
    finder.visit_file(&file);
    Ok(finder.found)
}

/// Returns the names of each site's mutations. `file` is the path of `text` in the broker crate.
pub(crate) fn names(file: &str, text: &str, sites: &[Site]) -> Vec<Vec<Name>> {
    let lines: Vec<&str> = text.lines().collect();
    let mut occurrences = BTreeMap::new();
    let of_site = |site: &Site| {
        let code = lines[site.line - 1].trim();
        let piece = text[site.range.clone()].split_whitespace().collect::<Vec<_>>().join(" ");
        let piece: String = piece.chars().take(60).collect();
        let name = |change: &String| {
            let change = format!("{piece}: {change}");
            let nth = *occurrences.entry((change.clone(), code)).and_modify(|nth| *nth += 1).or_insert(1);
            Name { file: file.to_owned(), change, nth, code: code.to_owned() }
        };
        site.changes.iter().map(name).collect()
    };
    sites.iter().map(of_site).collect()
}

struct Finder<'a> {
    text: &'a str,
    found: Found,
    /// Local variables that depend only on planted bugs, with their values in a normal build.
    fixed: BTreeMap<String, bool>,
    /// The range of the current branch condition, which already has a "negated" mutation.
    condition: Option<Range<usize>>,
}

fn is(way: usize) -> String {
    format!("crate::mutation::is(${way})")
}

/// Returns whether a condition contains a `let`.
fn binds(expr: &Expr) -> bool {
    match expr {
        Expr::Let(_) => true,
        Expr::Binary(binary) => binds(&binary.left) || binds(&binary.right),
        _ => false,
    }
}

/// Returns the replacement return values for a function, as (description, expression).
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

    /// Returns the value of a condition if it is constant in a build without planted bugs.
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

    /// Returns whether the code only reports coverage or checks an invariant.
    fn is_diagnostic(&self, span: Span) -> bool {
        let code = self.code(span);
        code.contains("Sometimes(") || code.contains(".check(") || code.contains(".check_")
    }

    fn site(&mut self, span: Span, changes: &[&str], patches: Vec<Patch>) {
        let site = Site {
            range: span.byte_range(),
            line: span.start().line,
            changes: changes.iter().map(|way| (*way).to_owned()).collect(),
            patches,
        };
        self.found.sites.push(site);
    }

    /// Adds a site that inserts `open` before the code and `close` after it.
    fn wrap(&mut self, span: Span, changes: &[&str], open: String, close: String) {
        let Range { start, end } = span.byte_range();
        let open = Patch { at: start..start, text: open, side: Side::Open };
        let close = Patch { at: end..end, text: close, side: Side::Close };
        self.site(span, changes, vec![open, close]);
    }

    fn function(&mut self, attributes: &[syn::Attribute], signature: &Signature, body: &Block) {
        // Skip invariant checks and planted bugs.
        let words = attributes.iter().flat_map(|it| self.code(it.span()).trim_start_matches('/').split_whitespace());
        let doc = words.collect::<Vec<_>>().join(" ");
        let exempt = EXEMPT_MARKERS.iter().any(|marker| doc.contains(marker));
        let asserts = signature.ident == "check" || signature.ident.to_string().starts_with("check_");
        // Request handlers list what they are waiting for only so that `Broker::check` can verify it.
        let lists_waits = self.code(signature.span()).contains("Vec<Wait>");
        if signature.constness.is_some() || asserts || lists_waits || exempt {
            return;
        }
        self.fixed.clear();
        let defaults = defaults(&signature.output);
        if !defaults.is_empty() && !body.stmts.is_empty() {
            let changes: Vec<&str> = defaults.iter().map(|(way, _)| *way).collect();
            let values = defaults.iter().map(|(_, value)| value).enumerate();
            let text = values.map(|(way, value)| format!(" if {} {{ return {value}; }}", is(way))).collect();
            let brace = body.brace_token.span.open();
            let end = brace.byte_range().end;
            self.site(brace, &changes, vec![Patch { at: end..end, text, side: Side::Open }]);
        }
        let unit = matches!(signature.output, ReturnType::Default);
        if let (true, Some(Stmt::Expr(last @ (Expr::Call(_) | Expr::MethodCall(_)), None))) = (unit, body.stmts.last())
        {
            self.dropped(last.span());
        }
        self.visit_block(body);
    }

    fn dropped(&mut self, span: Span) {
        if !self.is_diagnostic(span) {
            self.wrap(span, &["left out"], format!("if !{} {{ ", is(0)), " }".to_owned());
        }
    }

    /// Mutates the condition of a branch.
    fn condition(&mut self, expr: &Expr) {
        if !binds(expr) && self.fixed(expr).is_none() {
            let open = "crate::mutation::condition($0, ".to_owned();
            self.wrap(expr.span(), &["negated", "always true", "always false"], open, ")".to_owned());
            self.condition = Some(expr.span().byte_range());
        }
        self.visit_expr(expr);
    }

    /// Mutates `a && b` or `a || b` to ignore one operand.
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
        let mut changes = vec![other];
        if !whole && negated != other {
            changes.push(negated);
        }
        // Skip a mutation that would duplicate the negation of the whole condition.
        if whole && negated == other {
            return;
        }
        let op = self.code(binary.op.span()).to_owned();
        let to = |op: &str| format!("*l__ {op} *r__");
        let mutated = changes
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
        let changes: Vec<String> = changes.iter().map(|other| format!("{op} is {other}")).collect();
        self.site(binary.span(), &changes.iter().map(String::as_str).collect::<Vec<_>>(), patches);
    }

    /// Mutates a number by adding one.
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
        if !last.is_some_and(|last| FORMATTING_TRAITS.iter().any(|name| last.ident == name)) {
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

    // Code that is evaluated at compile time cannot be switched at run time.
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
        let only_diagnostic = matches!(&branch.then_branch.stmts[..], [only] if self.is_diagnostic(only.span()));
        let fixed = self.fixed(&branch.cond);
        // Skip a branch that only reports coverage or checks an invariant.
        if !only_diagnostic && fixed != Some(false) {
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

    // A buffer's initial capacity does not affect behaviour.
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

    fn changes(text: &str) -> Vec<String> {
        let found = find(text).expect("valid Rust");
        found.sites.into_iter().flat_map(|site| site.changes).collect()
    }

    #[test]
    fn conditions_relations_statements_and_numbers_are_mutated() {
        let text = "fn f(a: u8) { if a < 5 { g(); } }";
        let expected = ["does nothing", "negated", "always true", "always false", "< is <=", "one more", "left out"];
        assert_eq!(changes(text), expected);
    }

    #[test]
    fn constants_checks_and_planted_bugs_are_not_mutated() {
        assert_eq!(changes("const A: u8 = 5; const fn f() -> u8 { 5 }"), Vec::<String>::new());
        assert_eq!(changes("fn f() -> u8 { match x { 5 => y, _ => z } }"), ["returns a default"]);
        assert_eq!(changes("fn f() -> Self { if m.planted(X) { g(5); } }"), Vec::<String>::new());
        assert_eq!(changes("fn check(&self) { g(5); } /// Planted bug: x.\nfn f() { g(5); }"), Vec::<String>::new());
        assert_eq!(changes("fn f() -> Self { let m = a.planted(X); b || m }"), ["left side does not count"]);
        assert_eq!(
            changes("/// For checks.\nfn f() { g(5); } fn g() -> Self { Vec::with_capacity(5) }"),
            Vec::<String>::new()
        );
        assert_eq!(changes("/// Used by invariant\n/// checks.\nfn f() { g(5); }"), Vec::<String>::new());
        assert_eq!(changes("fn waits(&self, all: &mut Vec<Wait>) { g(5); }"), Vec::<String>::new());
        assert_eq!(changes("#[cfg(test)] mod tests { fn f() {  g(5); } }"), Vec::<String>::new());
    }

    #[test]
    fn code_next_to_a_planted_bug_is_mutated() {
        let expected = ["negated", "always true", "always false", "left side does not count", "left out"];
        assert_eq!(changes("fn f() -> Self { if a && !m.planted(X) { g(); } }"), expected);
        assert_eq!(changes("fn f() -> Self { let p = m.planted(X); if p && a < b { g(); } else { 5 } }"), ["one more"]);
        assert_eq!(changes("fn f() -> Self { if !m.planted(X) { 5 } else { g(); } }"), ["one more"]);
        assert_eq!(changes("fn f() -> Self { match m.planted(X) { true => a < b, false => 5 } }"), ["one more"]);
    }
}
