//! Decides what to do for a statement, and reports errors at their position in the user's text.

use serde_json::{Value as Json, json};
use tidelog_sql::syntax::{self, Command, Piece};
use tidelog_sql::{Position, Session, SqlError};

/// The reason that a statement has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// One or more sentences, without the position.
    pub message: String,
    /// Where the mistake is in the script.
    pub position: Option<Position>,
    /// The HTTP status, if the server has refused the request.
    pub status: Option<u16>,
}

impl Failure {
    /// Creates a failure without a position.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), position: None, status: None }
    }

    /// Reads an error object of the server. `start` is the position of the text that was sent.
    pub(crate) fn of_response(error: &Json, start: Position) -> Self {
        let number = |name: &str| error[name].as_u64().and_then(|it| u32::try_from(it).ok()?.checked_sub(1));
        let position = number("line").zip(number("column")).map(|(lines, columns)| Position {
            line: start.line.saturating_add(lines),
            column: columns.saturating_add(if lines == 0 { start.column } else { 1 }),
        });
        let message = match (error["reason"].as_str(), error["hint"].as_str()) {
            (Some(reason), hint) => format!("{}. {}", reason.trim_end_matches('.'), hint.unwrap_or_default()),
            (None, _) => error["message"].as_str().unwrap_or("The server has given no reason.").to_owned(),
        };
        Self { position, ..Self::new(message.trim_end()) }
    }

    /// Returns the message with its position, and the line of `script` with a pointer below it.
    pub fn explain(&self, script: &str) -> (String, Option<String>) {
        match self.position {
            Some(at) => (format!("Line {}, column {}: {}", at.line, at.column, self.message), at.pointer(script)),
            None => (self.message.clone(), None),
        }
    }
}

impl From<SqlError> for Failure {
    fn from(mut error: SqlError) -> Self {
        let position = error.position.take();
        Self { position, ..Self::new(error.to_string()) }
    }
}

/// A statement for the server.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) body: Json,
    pub(crate) start: Position,
    /// Whether the response is a stream of rows.
    pub(crate) has_rows: bool,
}

impl Request {
    /// Creates the request for a statement other than SELECT and PRINT.
    pub fn statement(text: &str, session: &Session) -> Self {
        let body =
            json!({"ksql": text, "streamsProperties": session.settings(), "sessionVariables": session.variables});
        Self { body, start: Position::START, has_rows: false }
    }

    fn query(text: &str, session: &Session) -> Self {
        let body = json!({"sql": text, "properties": session.settings(), "sessionVariables": session.variables});
        Self { body, start: Position::START, has_rows: true }
    }
}

/// The remaining work for a statement.
#[derive(Debug)]
pub enum Step {
    /// Nothing. It has changed the session.
    Done,
    /// Run the statements of this file.
    RunScript(String),
    /// Send this to the server.
    Send(Request),
}

/// Parses a statement, and runs it if it only changes the session.
pub fn prepare(piece: &Piece<'_>, session: &mut Session) -> Result<Step, Failure> {
    if piece.is_cli_setting() {
        return Ok(Step::Done);
    }
    let statement = syntax::parse(piece, &session.variables)?;
    if session.apply(&statement)? {
        return Ok(Step::Done);
    }
    // The server replaces the variables, so that its positions are those of this text. It may end with a comment.
    let text = format!("{}{};", piece.text, if statement.text().ends_with("\n;") { "\n" } else { "" });
    let request = match statement.command() {
        Some(Command::RunScript(file)) => return Ok(Step::RunScript(file.clone())),
        Some(Command::Print { .. }) => Request::query(&text, session),
        _ if statement.is_query() => Request::query(&text, session),
        _ => Request::statement(&text, session),
    };
    Ok(Step::Send(Request { start: piece.start, ..request }))
}
