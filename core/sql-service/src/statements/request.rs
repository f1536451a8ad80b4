//! The job of a request to `/ksql`. It runs the statements in order, and stops at the first that fails.

use std::collections::VecDeque;
use std::task::{Poll, ready};

use serde_json::{Value as Json, json};
use tidelog_client::Input;
use tidelog_rest::service::Response;
use tidelog_sql::Session;
use tidelog_sql::analyze::{Action, Analysis, Change};
use tidelog_sql::catalog::Edit;
use tidelog_sql::syntax::{Command, Listing, Statement};

use super::assertions::{self, Attempts};
use super::change::{Changing, Outcome};
use super::{connectors, descriptions, functions, listings};
use crate::access::{self, Right};
use crate::call::Submission;
use crate::clients::Batch;
use crate::context::{Context, PastCommand};
use crate::effect::{Audit, Effect};
use crate::job::Job;
use crate::response::{Error, Result, code, excerpt, warnings};
use crate::script::{self, Script};
use crate::{inserts, queries};

const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How often a statement is analyzed again because another server has changed the catalog first.
const CONFLICTS_MAX: u32 = 50;
/// The commands that `/status` knows.
const HISTORY_MAX: usize = 1_000;

enum Stage {
    Analyzing,
    Running(Box<Action>, Attempts),
    Producing(Batch),
    /// With the id of the command.
    Changing(Box<Changing>, String),
}

pub(crate) struct Statements {
    session: Session,
    /// The first one is running.
    statements: VecDeque<Statement>,
    stage: Stage,
    warnings: Vec<String>,
    conflicts: u32,
    /// The results so far, separated by commas.
    entities: String,
}

impl Statements {
    pub(crate) fn new(defaults: &Session, submission: &Submission) -> Result<Self> {
        let Script { session, statements } = Script::parse(defaults, submission)?;
        if let Some(query) = statements.iter().find(|statement| script::returns_rows(statement)) {
            let error = Error::new(code::QUERY_ENDPOINT, "SELECT and PRINT cannot run on /ksql");
            return Err(error
                .hint("Send them to /query-stream or /query.")
                .in_statement(query.text(), query.position()));
        }
        let stage = Stage::Analyzing;
        Ok(Self { session, statements, stage, warnings: Vec::new(), conflicts: 0, entities: String::new() })
    }

    /// Returns the result of the first statement, if it has one.
    fn run(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Json>>> {
        loop {
            let statement = &self.statements[0];
            self.stage = match &mut self.stage {
                Stage::Analyzing => {
                    if let Some(entity) = on_transient(cx, statement) {
                        return Poll::Ready(Ok(Some(entity)));
                    }
                    let Analysis { action, warnings, .. } =
                        ready!(script::analyze_statement(cx, &self.session, statement))?;
                    self.warnings = warnings;
                    match action {
                        Action::Change(_) if !cx.shared.view.lock(cx.job.number) => return Poll::Pending,
                        Action::Change(change) => {
                            let id = command_id(cx, statement, &change);
                            Stage::Changing(Box::new(Changing::new(cx, change, Vec::new())), id)
                        }
                        action => Stage::Running(Box::new(action), Attempts::new(cx)),
                    }
                }
                Stage::Running(action, attempts) => match &**action {
                    Action::Insert(record) => {
                        ready!(access::open(cx, &[(&record.topic, Right::Write)]))?;
                        Stage::Producing(cx.start(cx.job.caller.login, vec![inserts::produce(record.clone())]))
                    }
                    Action::Command(command) => return run_command(cx, command, &self.session, attempts).map_ok(Some),
                    Action::Explain(plan, id) => {
                        return descriptions::explain(cx, plan, id.as_deref(), statement.text()).map_ok(Some);
                    }
                    _ => return Poll::Ready(Ok(self.session.apply(statement).map(|_| None)?)),
                },
                Stage::Producing(batch) => {
                    ready!(cx.take(*batch)).remove(0).map_err(|failure| Error::kafka("insert the row", &failure))?;
                    cx.shared.status.inserted_rows += 1;
                    let message = std::mem::take(&mut self.warnings).join(" ");
                    let entity = json!({ "@type": "warning_entity", "message": message });
                    return Poll::Ready(Ok((!message.is_empty()).then_some(entity)));
                }
                Stage::Changing(changing, id) => match ready!(changing.poll(cx)) {
                    Ok(Outcome::Conflict) if self.conflicts < CONFLICTS_MAX => {
                        self.conflicts += 1;
                        Stage::Analyzing
                    }
                    result => {
                        let result = result.and_then(Outcome::into_result);
                        let status = result.as_ref().map_or_else(Error::status, |_| 200);
                        cx.audit(Audit::Change { command_id: id.clone(), status });
                        self.warnings.extend(result?);
                        let Change { message, query_id, .. } = &changing.change;
                        cx.out.push(Effect::Note(tidelog_text::escape(&format!("{id}: {message}")).into_owned()));
                        return Poll::Ready(Ok(Some(command_status(cx, id, message, query_id.as_deref()))));
                    }
                },
            };
        }
    }

    /// Returns whether the first statement can be given up without leaving anything half done or unaudited.
    fn is_interruptible(&self) -> bool {
        match &self.stage {
            Stage::Running(action, _) => {
                !matches!(**action, Action::Command(Command::CreateConnector { .. } | Command::DropConnector { .. }))
            }
            Stage::Changing(..) => false,
            Stage::Analyzing | Stage::Producing(_) => true,
        }
    }

    fn run_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        if cx.job.is_closed && self.is_interruptible() {
            return Poll::Ready(Err(Error::bad_request("The caller has disconnected")));
        }
        let result = ready!(self.run(cx));
        // A series of INSERT statements checks its topics and schemas once.
        if !matches!(std::mem::replace(&mut self.stage, Stage::Analyzing), Stage::Producing(_)) {
            cx.forget();
        }
        cx.unlock_catalog();
        self.conflicts = 0;
        let statement = self.statements.pop_front().expect("a statement has run");
        let messages = std::mem::take(&mut self.warnings);
        if let Some(mut entity) = result.map_err(|error| error.in_statement(statement.text(), statement.position()))? {
            entity["statementText"] = statement.text().into();
            entity["warnings"] = warnings(&messages);
            self.entities.extend((!self.entities.is_empty()).then_some(','));
            self.entities.push_str(&entity.to_string());
        }
        if self.statements.is_empty() {
            return Poll::Ready(Ok(()));
        }
        if self.entities.len() > RESPONSE_BYTES_MAX {
            let error = Error::bad_request(format!("The results exceed {RESPONSE_BYTES_MAX} bytes"));
            return Poll::Ready(Err(error.hint("Send the remaining statements in another request.")));
        }
        Poll::Ready(cx.count_buffer(self.entities.len()))
    }
}

impl Job for Statements {
    fn advance(&mut self, cx: &mut Context<'_>, _: Option<&Input>) -> Poll<()> {
        let result = if self.statements.is_empty() { Ok(()) } else { ready!(self.run_next(cx)) };
        let response = match result {
            Ok(()) if self.statements.is_empty() => Response::new(200, format!("[{}]", self.entities)),
            Ok(()) => {
                cx.wake_at(cx.now.mono);
                return Poll::Pending;
            }
            Err(error) => {
                let mut json = error.to_json();
                if let Some(fields) = json.as_object_mut() {
                    fields.remove("entities");
                }
                // The results stay text, because their tree would be many times larger.
                let fields = json.to_string();
                Response::new(error.status(), format!(r#"{{"entities":[{}],{}"#, self.entities, &fields[1..]))
            }
        };
        cx.respond(Ok(response));
        Poll::Ready(())
    }
}

/// Runs a TERMINATE or EXPLAIN that names a push query of the caller.
fn on_transient(cx: &mut Context<'_>, statement: &Statement) -> Option<Json> {
    let id = statement.query_or_type()?;
    match &*statement.keyword() {
        "TERMINATE" if queries::terminate(cx, id) => {
            Some(command_status(cx, &format!("terminate/{id}/execute"), "Query terminated", None))
        }
        "EXPLAIN" => {
            let (id, query) = descriptions::own_push_queries(cx).find(|(known, _)| known.eq_ignore_ascii_case(id))?;
            Some(json!({ "@type": "queryDescription", "queryDescription": descriptions::push_query(id, query, true) }))
        }
        _ => None,
    }
}

/// Returns an id such as ``stream/`ORDERS`/create``.
fn command_id(cx: &Context<'_>, statement: &Statement, change: &Change) -> String {
    let keyword = statement.keyword().to_lowercase();
    let action = if keyword == "insert" { "create" } else { &keyword };
    let Some(name) = statement.sources().first().copied() else {
        let name = excerpt(statement.query_or_type().unwrap_or("ALL"));
        return match action {
            "create" | "drop" => format!("type/`{name}`/{action}"),
            _ => format!("{action}/{name}/execute"),
        };
    };
    let new = change.edits.iter().find_map(|edit| if let Edit::Source(_, new) = edit { new.as_deref() } else { None });
    let kind = new.or(cx.cluster().catalog().sources().get(name)).map(|it| it.source.kind.to_string());
    format!("{}/`{}`/{action}", kind.as_deref().unwrap_or("stream"), excerpt(name))
}

fn command_status(cx: &mut Context<'_>, id: &str, message: &str, query_id: Option<&str>) -> Json {
    let status = json!({ "status": "SUCCESS", "message": message, "queryId": query_id });
    let shared = &mut *cx.shared;
    if shared.history.len() == HISTORY_MAX {
        shared.history.pop_front();
    }
    shared.history.push_back(PastCommand {
        user: cx.job.caller.user.clone(),
        id: id.to_owned(),
        status: status.clone(),
    });
    shared.command_count += 1;
    json!({
        "@type": "currentStatus",
        "commandId": id,
        "commandStatus": status,
        "commandSequenceNumber": shared.command_count,
    })
}

fn run_command(
    cx: &mut Context<'_>,
    command: &Command,
    session: &Session,
    attempts: &mut Attempts,
) -> Poll<Result<Json>> {
    match command {
        Command::Show { listing, is_extended } => match listing {
            Listing::Streams | Listing::Tables => listings::sources(cx, *listing, *is_extended, *is_extended),
            Listing::Queries => listings::queries(cx, *is_extended),
            Listing::Topics | Listing::AllTopics => listings::topics(cx, *listing == Listing::AllTopics, *is_extended),
            Listing::Types => Poll::Ready(Ok(listings::types(cx))),
            Listing::Functions => Poll::Ready(Ok(functions::list())),
            Listing::Properties => Poll::Ready(Ok(listings::properties(cx, session))),
            Listing::Variables => Poll::Ready(Ok(listings::variables(session))),
            Listing::Connectors => connectors::list(cx, None),
            Listing::SourceConnectors => connectors::list(cx, Some("source")),
            Listing::SinkConnectors => connectors::list(cx, Some("sink")),
            Listing::ConnectorPlugins => connectors::plugins(cx),
        },
        Command::Describe { name, is_extended } => descriptions::describe(cx, name, *is_extended),
        Command::DescribeAll { listing, is_extended } => listings::sources(cx, *listing, true, *is_extended),
        Command::DescribeFunction(name) => Poll::Ready(Ok(functions::describe(name))),
        Command::DescribeConnector(name) => connectors::describe(cx, name),
        Command::CreateConnector { name, if_not_exists, config, .. } => {
            connectors::create(cx, name, *if_not_exists, config)
        }
        Command::DropConnector { name, if_exists } => connectors::delete(cx, name, *if_exists),
        Command::AssertTopic { topic, exists, config, timeout_ms } => {
            attempts.repeat(cx, *timeout_ms, |cx| assertions::topic(cx, topic, *exists, config))
        }
        Command::AssertSchema { subject, id, exists, timeout_ms } => {
            attempts.repeat(cx, *timeout_ms, |cx| assertions::schema(cx, subject.as_deref(), *id, *exists))
        }
        Command::RunScript(_) | Command::Print { .. } => {
            Poll::Ready(Err(Error::bad_statement("The server does not read files")
                .hint("Run the script with `tidelog sql -f FILE`.")))
        }
    }
}
