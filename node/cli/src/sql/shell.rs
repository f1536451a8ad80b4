//! The interactive shell: line editing, history, and statements of several lines.

use std::io::{self, Write as _};
use std::path::PathBuf;

use rustyline::error::ReadlineError;
use rustyline::{Config, DefaultEditor};
use tidelog_sql::{Session, syntax};
use tidelog_sql_client::Request;

use super::connection::with_login_hint;
use super::run::Runner;
use crate::error::CommandError;
use crate::log;

const HISTORY_ENTRIES: usize = 1_000;
const HELP: &str = "\
A statement ends with a semicolon, and may have several lines.

  SHOW TOPICS;  SHOW STREAMS;  SHOW TABLES;  SHOW QUERIES;  SHOW FUNCTIONS;
  PRINT 'topic' FROM BEGINNING LIMIT 5;
  CREATE STREAM name (column TYPE, ...) WITH (KAFKA_TOPIC='topic', VALUE_FORMAT='JSON');
  SELECT * FROM name;                       Returns the existing rows.
  SELECT * FROM name EMIT CHANGES;          Returns new rows until Ctrl-C.
  CREATE TABLE name AS SELECT ...;          Starts a persistent query.
  DESCRIBE name EXTENDED;  DESCRIBE FUNCTION name;  EXPLAIN query;
  SET 'auto.offset.reset'='earliest';       Makes new queries read streams from their start.
  DEFINE name = 'value';                    Defines ${name}.
  RUN SCRIPT 'file.sql';

The commands help, history, clear and exit need no semicolon. Ctrl-R searches the history.";

/// `TIDELOG_SQL_HISTORY` names another file, or none if it is empty.
fn history_file() -> Option<PathBuf> {
    match std::env::var_os("TIDELOG_SQL_HISTORY") {
        Some(file) => (!file.is_empty()).then(|| file.into()),
        None => std::env::home_dir().map(|home| home.join(".tidelog_sql_history")),
    }
}

/// A connector's settings and some of those that SET accepts may be passwords.
fn may_have_secret(script: &str) -> bool {
    let lower = script.to_lowercase();
    let creates_connector = lower.contains("create") && lower.contains("connector");
    creates_connector || ["password", "secret", "jaas"].iter().any(|word| lower.contains(word))
}

fn is_complete(script: &str) -> bool {
    syntax::split(script).last().is_none_or(|piece| piece.is_terminated)
}

struct Shell {
    editor: DefaultEditor,
    history_file: Option<PathBuf>,
}

impl Shell {
    fn new() -> rustyline::Result<Self> {
        let mut editor = DefaultEditor::with_config(Config::builder().max_history_size(HISTORY_ENTRIES)?.build())?;
        let history_file = history_file();
        if let Some(file) = &history_file {
            // The file does not exist at first.
            _ = editor.load_history(file);
        }
        Ok(Self { editor, history_file })
    }

    /// Reads lines up to the end of a statement, and runs the shell's own commands. Returns `None` to exit.
    fn read(&mut self) -> Result<Option<String>, CommandError> {
        let mut script = String::new();
        loop {
            match self.editor.readline(if script.is_empty() { "sql> " } else { "  -> " }) {
                Ok(line) => script += &line,
                Err(ReadlineError::Interrupted) => script.clear(),
                Err(ReadlineError::Eof) => return Ok(None),
                Err(error) => return Err(terminal_error(&error).into()),
            }
            match script.trim().trim_end_matches(';').to_lowercase().as_str() {
                "" => {}
                "exit" | "quit" => return Ok(None),
                "help" | "?" => writeln!(io::stdout(), "{HELP}")?,
                "history" => self.print_history()?,
                "clear" => self.editor.clear_screen().map_err(|error| terminal_error(&error))?,
                _ if is_complete(&script) => return Ok(Some(script)),
                _ => {
                    script.push('\n');
                    continue;
                }
            }
            script.clear();
        }
    }

    fn print_history(&self) -> io::Result<()> {
        let mut lines = self.editor.history().into_iter().flat_map(|entry| entry.lines());
        lines.try_for_each(|line| writeln!(io::stdout(), "{}", tidelog_text::escape(line)))
    }

    fn remember(&mut self, script: &str) {
        if may_have_secret(script) {
            return;
        }
        _ = self.editor.add_history_entry(script);
        let Some(file) = &self.history_file else { return };
        if let Err(error) = self.editor.append_history(file) {
            log::report_notice(&format!("Cannot save the history in {}: {error}.", file.display()));
            self.history_file = None;
        }
    }
}

fn terminal_error(error: &ReadlineError) -> String {
    format!("could not use the terminal ({error}): pass the statements with --execute or --file")
}

pub(super) fn run(mut runner: Runner) -> Result<(), CommandError> {
    // This needs a login, but no right.
    let probe = Request::statement("SHOW VARIABLES;", &Session::default());
    runner.client.execute(&probe).map_err(|failure| with_login_hint(failure).message)?;
    runner.is_interactive = true;
    let mut shell = Shell::new().map_err(|error| terminal_error(&error))?;
    writeln!(io::stdout(), "Connected to {}. Type help for examples, or exit to leave.", runner.client.url())?;
    while let Some(script) = shell.read()? {
        shell.remember(&script);
        runner.follows_table = false;
        match runner.run_script(&script, None) {
            Ok(()) | Err(CommandError::Reported) => {}
            Err(CommandError::Failed(message)) => log::report_error(&message),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
