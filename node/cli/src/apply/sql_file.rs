//! Reads the `.sql` files of `tidelog apply`, and orders their statements by their dependencies.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use tidelog_service::warn;
use tidelog_sql::syntax::{self, Statement};
use tidelog_sql::{Session, SqlError};

use crate::sql::read_file;

/// The object that a statement declares.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Subject {
    Type(String),
    /// A stream or a table.
    Source(String),
    /// A query that inserts into this stream.
    Insert(String),
}

pub(super) struct DeclaredStatement {
    pub(super) subject: Subject,
    pub(super) file: Rc<str>,
    pub(super) statement: Statement,
    /// The settings at this point of its file.
    pub(super) session: Session,
}

pub(super) fn is_sql(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("sql"))
}

/// Returns the statements of all files, each after those that it depends on.
pub(super) fn read_all(files: &[PathBuf], errors: &mut Vec<String>) -> Vec<DeclaredStatement> {
    let mut all = Vec::new();
    for file in files {
        let name: Rc<str> = file.display().to_string().into();
        let added =
            read_file(file).and_then(|text| add(&name, &text, &mut all).map_err(|why| format!("{name}: {why}")));
        errors.extend(added.err());
    }
    let mut declared = BTreeMap::new();
    for DeclaredStatement { subject, file, .. } in &all {
        if let Subject::Type(name) | Subject::Source(name) = subject
            && let Some(other) = declared.insert(subject, file)
        {
            errors.push(format!("{file}: {name} is also declared in {other}: remove or rename one of them"));
        }
    }
    sort(all, errors)
}

fn add(file: &Rc<str>, text: &str, all: &mut Vec<DeclaredStatement>) -> Result<(), SqlError> {
    let mut session = Session::default();
    for piece in syntax::split(text) {
        let statement = syntax::parse(&piece, &session.variables)?;
        let subject = if let Some(name) = statement.creates() {
            Subject::Source(name.to_owned())
        } else if let Some(name) = statement.creates_type() {
            Subject::Type(name.to_owned())
        } else if let Some(name) = statement.inserts_into() {
            Subject::Insert(name.to_owned())
        } else {
            if !session.apply(&statement)? {
                warn!("{file}: skipping line {}, which declares no stream, table, type or query", piece.start.line);
            }
            continue;
        };
        all.push(DeclaredStatement { subject, file: Rc::clone(file), statement, session: session.clone() });
    }
    Ok(())
}

impl DeclaredStatement {
    /// Returns the streams and tables that must exist before it runs.
    pub(super) fn needs(&self) -> impl Iterator<Item = &str> {
        self.statement.reads().into_iter().chain(self.statement.inserts_into())
    }
}

/// Types come first. Statements keep the order of their files where their dependencies allow it.
fn sort(all: Vec<DeclaredStatement>, errors: &mut Vec<String>) -> Vec<DeclaredStatement> {
    let (mut sorted, mut rest): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| matches!(it.subject, Subject::Type(_)));
    let mut missing: BTreeSet<String> =
        rest.iter().filter_map(|it| it.statement.creates()).map(str::to_owned).collect();
    while let Some(index) = rest.iter().position(|it| !it.needs().any(|name| missing.contains(name))) {
        let next = rest.remove(index);
        missing.remove(next.statement.creates().unwrap_or_default());
        sorted.push(next);
    }
    if let Some(first) = rest.first() {
        let names = missing.into_iter().collect::<Vec<_>>().join(", ");
        errors
            .push(format!("{}: these streams and tables read each other, or read one that does: {names}", first.file));
    }
    sorted
}
