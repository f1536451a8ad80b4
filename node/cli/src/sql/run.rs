//! Runs scripts on a SQL server, one statement at a time. A script stops at its first error.

use std::future::pending;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use tidelog_sql::{Session, syntax};
use tidelog_sql_client::{Client, Event, Failure, Request, Step, prepare};
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep_until};

use super::connection::with_login_hint;
use super::print::Printer;
use super::{file_name, read_file};
use crate::error::CommandError;
use crate::log;

/// How deeply RUN SCRIPT may be nested. It ends a script that runs itself.
const SCRIPT_DEPTH_MAX: usize = 16;
/// How long a row of a push query waits for others, so that they are aligned.
const ROW_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Runner {
    pub(super) client: Client,
    /// Whether Ctrl-C ends only the statement, and not the program.
    pub(super) is_interactive: bool,
    session: Session,
    is_json: bool,
    depth: usize,
    /// Whether stdout ends with a table.
    pub(super) follows_table: bool,
    runtime: Runtime,
}

enum Ending {
    Finished,
    Interrupted,
    Failed(Failure),
}

impl Runner {
    pub(crate) fn new(client: Client, is_json: bool, variables: Vec<(String, String)>) -> Result<Self, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|error| format!("could not start the async runtime ({error}): check the limits"))?;
        let mut session = Session::default();
        session.variables.extend(variables);
        Ok(Self { client, is_interactive: false, session, is_json, depth: 0, follows_table: false, runtime })
    }

    pub(super) fn run_file(&mut self, file: &Path) -> Result<(), CommandError> {
        if self.depth == SCRIPT_DEPTH_MAX {
            return Err(
                format!("RUN SCRIPT is nested {SCRIPT_DEPTH_MAX} deep: check whether a script runs itself").into()
            );
        }
        let script = read_file(file)?;
        self.depth += 1;
        let result = self.run_script(&script, Some(&file_name(file)));
        self.depth -= 1;
        result
    }

    pub(crate) fn run_script(&mut self, script: &str, file: Option<&str>) -> Result<(), CommandError> {
        for piece in syntax::split(script) {
            let ending = match prepare(&piece, &mut self.session) {
                Ok(Step::Done) => Ending::Finished,
                Ok(Step::RunScript(path)) => self.run_file(Path::new(&path)).map(|()| Ending::Finished)?,
                Ok(Step::Send(request)) => {
                    let mut printer = Printer::new(self.is_json, self.follows_table);
                    let ending = self.runtime.block_on(self.send(request, &mut printer))?;
                    self.follows_table = printer.finish()?;
                    ending
                }
                Err(failure) => Ending::Failed(failure),
            };
            match ending {
                Ending::Finished => continue,
                Ending::Interrupted => {}
                Ending::Failed(mut failure) => {
                    // In a file, the user must be able to find the statement.
                    failure.position = failure.position.or(file.map(|_| piece.start));
                    report(&with_login_hint(failure), script, file);
                }
            }
            return Err(CommandError::Reported);
        }
        Ok(())
    }

    async fn send(&self, request: Request, printer: &mut Printer) -> io::Result<Ending> {
        let mut running = self.client.start(request);
        let mut interrupted = std::pin::pin!(self.interrupted());
        let mut flush_at = None;
        let mut is_query = false;
        let ending = loop {
            tokio::select! {
                biased;
                () = &mut interrupted => break Ending::Interrupted,
                () = sleep_until(flush_at.unwrap_or_else(Instant::now)), if flush_at.is_some() => printer.flush()?,
                event = running.next() => match event {
                    None => break Ending::Finished,
                    Some(Event::Failed(failure)) => break Ending::Failed(failure),
                    Some(event) => {
                        if self.is_interactive && matches!(event, Event::Header { is_pull: false, .. }) {
                            log::report_notice("Waiting for records. Ctrl-C ends the query.");
                        }
                        is_query |= matches!(event, Event::Header { .. });
                        printer.print(event)?;
                    }
                },
            }
            flush_at = printer.has_live_rows().then(|| flush_at.unwrap_or_else(|| Instant::now() + ROW_DELAY));
        };
        if let Ending::Interrupted = ending {
            // The terminal has shown ^C.
            writeln!(io::stderr())?;
            if !is_query {
                log::report_notice("The shell has stopped waiting. The server may still run the statement.");
            }
        }
        Ok(ending)
    }

    async fn interrupted(&self) {
        if !self.is_interactive || tokio::signal::ctrl_c().await.is_err() {
            pending::<()>().await;
        }
    }
}

/// Prints an error, and points at its position in the script.
fn report(failure: &Failure, script: &str, file: Option<&str>) {
    let (message, pointer) = failure.explain(script);
    log::report_error(&file.map_or_else(|| message.clone(), |file| format!("{file}: {message}")));
    if let Some(pointer) = pointer
        && !log::is_json()
    {
        // The pointer has no control characters.
        _ = writeln!(io::stderr(), "{pointer}");
    }
}
