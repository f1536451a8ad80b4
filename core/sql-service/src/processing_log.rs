//! The server's part of the processing log: its stream, its topic, and the entries of push and pull queries.

use std::sync::Arc;
use std::task::{Poll, ready};

use tidelog_client::{Input, OffsetSpec, Operation};
use tidelog_rest::service::SERVER_LOGIN;
use tidelog_sql::catalog::Catalog;
use tidelog_sql::engine::ErrorRecord;
use tidelog_sql::syntax::Statement;

use crate::clients::Batch;
use crate::context::Context;
use crate::effect::Effect;
use crate::job::Job;

/// Returns the catalog that a statement is analyzed against.
pub(crate) fn catalog_for(cx: &Context<'_>, statement: &Statement) -> Arc<Catalog> {
    let settings = cx.shared.settings.processing_log.as_ref();
    settings.and_then(|it| it.log.catalog_for(statement, cx.cluster().catalog())).map_or_else(|| cx.catalog(), Arc::new)
}

/// Returns the catalog that is listed, or in which `described` is looked up.
pub(crate) fn listed_catalog(cx: &Context<'_>, described: Option<&str>) -> Arc<Catalog> {
    let settings = cx
        .shared
        .settings
        .processing_log
        .as_ref()
        .filter(|it| it.lists_stream || it.log.stream.as_deref() == described);
    settings.and_then(|it| it.log.add_stream(cx.cluster().catalog())).map_or_else(|| cx.catalog(), Arc::new)
}

/// Tries to create the log's topic if it is one of these. Whoever uses the topic reports that it is missing.
pub(crate) fn ensure_topic<'a>(cx: &mut Context<'_>, mut topics: impl Iterator<Item = &'a str>) -> Poll<()> {
    let Some(settings) = &cx.shared.settings.processing_log else { return Poll::Ready(()) };
    let topic = settings.log.topic.clone();
    if topics.any(|used| used == topic)
        && let Some(creation) = settings.creation()
        && let [Ok(_)] = ready!(cx.run_all(SERVER_LOGIN, vec![creation]))[..]
    {
        // The client repeats this until the brokers know the topic.
        ready!(cx.run_all(SERVER_LOGIN, vec![Operation::ListOffsets { topic, partition: 0, at: OffsetSpec::Latest }]));
    }
    Poll::Ready(())
}

/// Queues the errors of the push or pull query that is advancing.
pub(crate) fn add(cx: &mut Context<'_>, errors: &[ErrorRecord]) {
    let shared = &mut *cx.shared;
    if !errors.is_empty()
        && let Some((job, writer)) = &mut shared.log_writer
        && let Some((id, query)) = shared.transients.iter().find(|(_, query)| query.job == cx.job.number)
        && let Some(plan) = &query.plan
    {
        writer.add(cx.now, (id, plan), errors, shared.view.cluster.catalog());
        shared.ready.insert(*job);
    }
}

/// Writes the queued entries with the server's login.
#[derive(Default)]
pub(crate) struct Logger {
    has_started: bool,
    batch: Option<Batch>,
}

impl Job for Logger {
    fn advance(&mut self, cx: &mut Context<'_>, _: Option<&Input>) -> Poll<()> {
        if !self.has_started {
            let settings = cx.shared.settings.processing_log.as_ref().filter(|it| it.creates_topic == Some(true));
            let topic = settings.map(|it| it.log.topic.clone());
            ready!(ensure_topic(cx, topic.as_deref().into_iter()));
            cx.forget();
            self.has_started = true;
        }
        let results = ready!(self.batch.map_or(Poll::Ready(Vec::new()), |batch| cx.take(batch)));
        let Some((_, writer)) = &mut cx.shared.log_writer else { return Poll::Ready(()) };
        let operations = writer.next(cx.now.mono, results);
        cx.out.extend(writer.take_warning().map(Effect::Note));
        self.batch = (!operations.is_empty()).then(|| cx.start(SERVER_LOGIN, operations));
        Poll::Pending
    }
}
