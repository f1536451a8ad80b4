//! `/ksql/terminate`, which empties the catalog.

use std::task::{Poll, ready};

use serde_json::json;
use tidelog_client::Input;
use tidelog_pattern::Pattern;
use tidelog_rest::service::Response;
use tidelog_sql::analyze::Change;
use tidelog_sql::catalog::Edit;

use super::change::{Changing, Outcome};
use crate::access;
use crate::context::Context;
use crate::effect::Audit;
use crate::job::Job;
use crate::response::{Error, Result, warnings};

const COMMAND_ID: &str = "terminate/CLUSTER/execute";
const PATTERNS_MAX: usize = 1_000;

pub(crate) struct Termination {
    /// The topics of queries are deleted if their names match.
    patterns: Vec<Pattern>,
    changing: Option<Changing>,
}

impl Termination {
    pub(crate) fn new(patterns: &[String]) -> Result<Self> {
        if patterns.len() > PATTERNS_MAX {
            return Err(Error::bad_request(format!("The deleteTopicList may have at most {PATTERNS_MAX} items")));
        }
        let compile = |text: &String| {
            Pattern::new(text).map_err(|error| Error::bad_request(format!("Invalid item in deleteTopicList: {error}")))
        };
        Ok(Self { patterns: patterns.iter().map(compile).collect::<Result<_>>()?, changing: None })
    }

    fn plan(&self, cx: &Context<'_>) -> Changing {
        let catalog = cx.catalog();
        let mut change = Change::default();
        change.edits.extend(catalog.queries().keys().map(|id| Edit::Query(id.clone(), None)));
        change.edits.extend(catalog.sources().keys().map(|name| Edit::Source(name.clone(), None)));
        change.edits.extend(catalog.types().keys().map(|name| Edit::Type(name.clone(), None)));
        let derived = catalog.sources().values().filter(|it| it.is_derived).map(|it| it.source.topic.clone());
        let deleted = derived.filter(|topic| self.patterns.iter().any(|it| it.is_full_match(topic).unwrap_or(false)));
        Changing::new(cx, change, deleted.collect())
    }

    fn run(&mut self, cx: &mut Context<'_>) -> Poll<Result<Vec<String>>> {
        loop {
            let Some(changing) = &mut self.changing else {
                ready!(access::require_administrator(cx))?;
                ready!(cx.refresh_catalog())?;
                if !cx.shared.view.lock(cx.job.number) {
                    return Poll::Pending;
                }
                self.changing = Some(self.plan(cx));
                continue;
            };
            match ready!(changing.poll(cx))? {
                Outcome::Done(warnings) => return Poll::Ready(Ok(warnings)),
                Outcome::Conflict => self.changing = None,
            }
        }
    }
}

impl Job for Termination {
    fn advance(&mut self, cx: &mut Context<'_>, _: Option<&Input>) -> Poll<()> {
        let result = ready!(self.run(cx));
        let status = result.as_ref().map_or_else(Error::status, |_| 200);
        cx.audit(Audit::Change { command_id: COMMAND_ID.to_owned(), status });
        cx.respond(result.map(|messages| {
            Response::json(json!([{
                "@type": "currentStatus",
                "statementText": "TERMINATE CLUSTER;",
                "commandId": COMMAND_ID,
                "commandStatus": { "status": "SUCCESS", "message": "Dropped all streams, tables, types and queries" },
                "warnings": warnings(&messages),
            }]))
        }));
        Poll::Ready(())
    }
}
