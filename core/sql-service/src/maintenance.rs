//! Keeps the server's copy of the catalog and its list of brokers recent. On the leader, it also deletes what dropped
//! queries have left behind, which a server that crashes during a DROP cannot do itself.

use std::convert::Infallible;
use std::task::{Poll, ready};

use tidelog_client::{Input, Operation, Outcome};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_rest::service::SERVER_LOGIN;
use tidelog_sql_connect::Cleanup;

use crate::clients::Batch;
use crate::context::Context;
use crate::flink::Sweeper;
use crate::job::Job;

const READ_INTERVAL: Duration = Duration::from_secs(5);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

/// Deletes the topics and groups of dropped queries.
pub(crate) struct Cleaner {
    cleanup: Cleanup,
    batch: Option<Batch>,
}

impl Cleaner {
    pub(crate) fn new(cx: &Context<'_>) -> Self {
        Self { cleanup: cx.cluster().cleanup(), batch: None }
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        cx.run_rounds(&mut self.batch, |results| Ok::<_, Infallible>(self.cleanup.next(results))).map(drop)
    }
}

#[derive(Default)]
pub(crate) struct Maintenance {
    next_read: Instant,
    next_cleanup: Instant,
    cleaner: Option<Cleaner>,
    next_sweep: Instant,
    sweeper: Option<Sweeper>,
    metadata: Option<Batch>,
}

fn update_brokers(cx: &mut Context<'_>, metadata: Batch) -> Poll<()> {
    if let Some(Ok(Outcome::Cluster { brokers, .. })) = ready!(cx.take(metadata)).pop()
        && !brokers.is_empty()
    {
        cx.shared.brokers = brokers.into_iter().filter_map(|it| Some((it.host, it.port.try_into().ok()?))).collect();
    }
    Poll::Ready(())
}

impl Job for Maintenance {
    fn advance(&mut self, cx: &mut Context<'_>, _: Option<&Input>) -> Poll<()> {
        loop {
            self.cleaner.take_if(|cleaner| cleaner.poll(cx).is_ready());
            self.sweeper.take_if(|sweeper| sweeper.poll(cx).is_ready());
            self.metadata.take_if(|metadata| update_brokers(cx, *metadata).is_ready());
            if !cx.has_reached(self.next_read) {
                return Poll::Pending;
            }
            let is_current = ready!(cx.refresh_catalog()).is_ok();
            cx.expire_catalog();
            self.next_read = cx.now.mono + if is_current { READ_INTERVAL } else { Duration::ZERO };
            if is_current && self.metadata.is_none() {
                self.metadata = Some(cx.start(SERVER_LOGIN, vec![Operation::Describe { topics: Some(Vec::new()) }]));
            }
            // The leader may not be one of the servers that reach Flink.
            if is_current && cx.shared.settings.has_flink && self.sweeper.is_none() && self.next_sweep <= cx.now.mono {
                self.next_sweep = cx.now.mono + CLEANUP_INTERVAL;
                self.sweeper = Some(Sweeper::new(cx));
            }
            if is_current && cx.cluster().is_leader() && self.cleaner.is_none() && self.next_cleanup <= cx.now.mono {
                self.next_cleanup = cx.now.mono + CLEANUP_INTERVAL;
                self.cleaner = Some(Cleaner::new(cx));
            }
        }
    }
}
