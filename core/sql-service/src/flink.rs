//! The server's own part in running queries on Apache Flink. Their tasks do the rest.

use std::task::{Poll, ready};

use tidelog_protocol::time::Instant;
use tidelog_sql::analyze::Change;
use tidelog_sql::catalog::{Catalog, Edit};
use tidelog_sql_connect::flink::{Request, Sweep, SweepStep, URL};

use crate::context::Context;
use crate::effect::{HttpRequest, HttpTarget};
use crate::endpoints::cluster_id;
use crate::response::{Error, Result};

/// Returns whether a change drops a query on Flink.
pub(crate) fn drops_job(change: &Change, catalog: &Catalog) -> bool {
    let is_on_flink = |id: &String| catalog.queries().get(id).is_some_and(|query| query.plan.flink.is_some());
    change.edits.iter().any(|edit| matches!(edit, Edit::Query(id, None) if is_on_flink(id)))
}

/// Fails if a change needs Flink, and the server has none. A query can still be dropped.
pub(crate) fn require(cx: &Context<'_>, change: &Change) -> Result<()> {
    let needs_flink = |edit: &Edit| matches!(edit, Edit::Query(_, Some(query)) if query.plan.flink.is_some());
    if cx.shared.settings.has_flink || !change.edits.iter().any(needs_flink) {
        return Ok(());
    }
    let hint = format!("Set {URL} in the server's file, or SET 'tidelog.engine'='native'.");
    Err(Error::bad_statement("The query is for Flink, but this server has no Flink cluster").hint(hint))
}

/// Stops the jobs of dropped queries. It forgets the other calls of its job.
pub(crate) struct Sweeper {
    /// `None` until the brokers have reported their cluster's id.
    sweep: Option<Sweep>,
    request: Option<Request>,
    next_at: Instant,
}

impl Sweeper {
    pub(crate) fn new(cx: &Context<'_>) -> Self {
        Self { sweep: None, request: None, next_at: cx.now.mono }
    }

    /// Returns why a job may still run.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<String>> {
        if !cx.shared.settings.has_flink {
            return Poll::Ready(Some(format!("this server has no {URL}")));
        }
        let sweep = match &mut self.sweep {
            Some(sweep) => sweep,
            None => {
                let id = ready!(cluster_id(cx));
                cx.forget();
                let Ok(id) = id else {
                    return Poll::Ready(Some("the brokers have not reported their cluster's id".to_owned()));
                };
                self.sweep.insert(cx.cluster().sweep(id))
            }
        };
        while cx.has_reached(self.next_at) {
            let mut result = None;
            if let Some(Request { method, path, body, .. }) = self.request.clone() {
                result =
                    Some(ready!(cx.http(HttpRequest { body, ..HttpRequest::new(HttpTarget::Flink, method, path) })));
                self.request = None;
                cx.forget();
            }
            match sweep.next(result) {
                SweepStep::Send(request) => self.request = Some(request),
                SweepStep::Wait(delay) => self.next_at = cx.now.mono + delay,
                SweepStep::Done => return Poll::Ready(None),
                SweepStep::Failed(why) => return Poll::Ready(Some(why)),
            }
        }
        Poll::Pending
    }
}
