//! The environment that a statement is checked against.

use std::collections::BTreeSet;

use crate::catalog::{Catalog, Definition};
use crate::error::{Position, Result, SqlError, excerpt};
use crate::format::Registry;
use crate::limits::TYPE_PARTS_MAX;
use crate::session::Session;
use crate::syntax::ast::{Name, TypeName};
use crate::types::{Field, SqlType};

/// The inputs of [`analyze`](super::analyze) besides the statement.
pub struct Environment<'a> {
    /// The current catalog.
    pub catalog: &'a Catalog,
    /// The client's settings.
    pub session: &'a Session,
    /// The schema registry.
    pub registry: &'a mut dyn Registry,
    /// Milliseconds since 1970, for `INSERT VALUES`.
    pub now: i64,
    /// A random number for the same purpose, which differs between statements.
    pub seed: u64,
}

pub(crate) fn find_source<'a>(catalog: &'a Catalog, name: &Name) -> Result<&'a Definition> {
    catalog.sources().get(&name.text).ok_or_else(|| {
        SqlError::new(format!("The stream or table {} does not exist", excerpt(&name.text)))
            .at(name.position)
            .hint("Declare it with CREATE STREAM or CREATE TABLE.")
            .suggest(&name.text, catalog.sources().keys().map(String::as_str))
    })
}

pub(super) fn resolve_type(catalog: &Catalog, name: &TypeName, position: Position) -> Result<SqlType> {
    let ty = resolve(catalog, name, &mut 0).map_err(|error| error.at(position))?;
    ty.validate().map_err(|error| error.at(position))?;
    Ok(ty)
}

/// `parts` counts the parts of the named types, which could otherwise multiply without bound.
fn resolve(catalog: &Catalog, name: &TypeName, parts: &mut usize) -> Result<SqlType> {
    Ok(match name {
        TypeName::Builtin(ty) => ty.clone(),
        TypeName::Array(item) => SqlType::array(resolve(catalog, item, parts)?),
        TypeName::Map(key, value) => SqlType::map(resolve(catalog, key, parts)?, resolve(catalog, value, parts)?),
        TypeName::Struct(fields) => {
            require_distinct(fields.iter().map(|(name, _)| (&*name.text, name.position)), "field")?;
            let field = |(name, ty): &(Name, TypeName)| Ok(Field::new(&name.text, resolve(catalog, ty, parts)?));
            SqlType::Struct(fields.iter().map(field).collect::<Result<_>>()?)
        }
        TypeName::Custom(name) => {
            let ty = catalog.types().get(&name.text).ok_or_else(|| unknown_type(catalog, name))?;
            *parts += ty.validate()?;
            if *parts > TYPE_PARTS_MAX {
                let error = SqlError::new(format!("The type has more than {TYPE_PARTS_MAX} parts"));
                return Err(error.hint("Declare only the fields that you use."));
            }
            ty.clone()
        }
    })
}

fn unknown_type(catalog: &Catalog, name: &Name) -> SqlError {
    let error = SqlError::new(format!("Unknown type {}", excerpt(&name.text))).at(name.position);
    let builtin = "BOOLEAN INT INTEGER BIGINT DOUBLE DECIMAL STRING VARCHAR BYTES DATE TIME TIMESTAMP ARRAY MAP STRUCT";
    match &*name.text {
        "TEXT" | "CHAR" => error.hint("Use STRING."),
        "FLOAT" | "REAL" => error.hint("Use DOUBLE."),
        "LONG" => error.hint("Use BIGINT."),
        "ARRAY" | "MAP" | "STRUCT" => error.hint("Write ARRAY<INT>, MAP<STRING, INT> or STRUCT<name STRING>."),
        text => error
            .hint(format!("The types are {}.", builtin.replace(' ', ", ")))
            .suggest(text, builtin.split(' ').chain(catalog.types().keys().map(String::as_str))),
    }
}

pub(super) fn require_distinct<'a>(names: impl IntoIterator<Item = (&'a str, Position)>, what: &str) -> Result<()> {
    let mut seen = BTreeSet::new();
    match names.into_iter().find(|(name, _)| !seen.insert(*name)) {
        Some((name, position)) => Err(SqlError::new(format!("The {what} {} appears twice", excerpt(name)))
            .at(position)
            .hint("Remove or rename one of them.")),
        None => Ok(()),
    }
}
