//! Splits scripts into statements, and parses them.
//!
//! The parser is written by hand. It keeps chains such as `a + b + c` flat and limits all other nesting, so no later
//! stage can overflow its stack.

mod assertion;
pub(crate) mod ast;
mod command;
mod cursor;
mod expression;
mod lexer;
mod query;
mod script;
mod statement;
mod type_name;

pub(crate) use assertion::{Assertion, is_assertion, parse_assertion};
pub use ast::Statement;
pub use command::{Command, Listing};
pub use script::{Piece, decode, split};
pub use statement::parse;
