//! Holds each broker to the size of its cache, and to its rates of uploads and downloads.

use std::collections::BTreeMap;

use tidelog_broker::object_store::StoreCommand;
use tidelog_broker::object_store::names::Kind;
use tidelog_properties::Details;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Instant;

use super::report;
use crate::oracle::hooks::Context;
use crate::report::objects::ObjectName;
use crate::scenario::{SECOND, TieringSpec};

/// The chunks that a broker may have charged to its rate and not yet sent.
const CHUNKS_IN_FLIGHT: u64 = 9;

#[derive(Default)]
pub(super) struct Limits {
    /// The bytes by which each broker's uploads (`true`) and downloads are ahead of their rate, and when they were.
    debts: BTreeMap<(NodeId, bool), (u64, Instant)>,
    /// The largest segment so far, with its summary. No read needs more than two of them.
    segment_bytes_max: u64,
    /// The size of the chunks and the summary of each segment's folder.
    folder_bytes: BTreeMap<String, BTreeMap<Kind, u64>>,
}

impl Limits {
    pub(super) fn forget(&mut self, node: NodeId) {
        self.debts.retain(|(of, _), _| *of != node);
    }

    pub(super) fn check_cache(&self, cx: &mut Context<'_>, spec: &TieringSpec, bytes: u64) {
        if bytes > spec.cache_bytes {
            cx.findings.situations.insert("cache_overdrawn");
        }
        if bytes > spec.cache_bytes + 2 * self.segment_bytes_max {
            let details = Details::new(format!("{} bytes and one read", spec.cache_bytes), format!("{bytes} bytes"));
            report(cx, "cache-overfull", &format!("has {bytes} bytes in its cache of remote segments"), details);
        }
    }

    pub(super) fn on_command(
        &mut self,
        cx: &mut Context<'_>,
        spec: &TieringSpec,
        now: Instant,
        command: &StoreCommand,
    ) {
        let (name, is_upload, bytes) = match command {
            StoreCommand::Put { name, bytes } => (name, true, bytes.len() as u64),
            StoreCommand::Get { name, range: Some(range) } => (name, false, range.end - range.start),
            _ => return,
        };
        let Some(kind) = ObjectName::parse(name).map(|name| name.object.kind) else { return };
        if is_upload {
            let folder = self.folder_bytes.entry(name.trim_end_matches(|it| it != '/').to_owned()).or_default();
            folder.insert(kind, bytes);
            self.segment_bytes_max = self.segment_bytes_max.max(folder.values().sum());
        }
        let rate = if is_upload { spec.copy_rate } else { spec.fetch_rate };
        if rate == 0 || !matches!(kind, Kind::Chunk(_)) {
            return;
        }
        let (debt, since) = self.debts.entry((cx.node, is_upload)).or_insert((0, now));
        *debt = debt.saturating_sub(rate.saturating_mul(now.since(*since).0).div_ceil(SECOND)) + bytes;
        *since = now;
        let chunk_bytes = u64::from(spec.block_bytes) * u64::from(spec.chunk_blocks);
        if *debt > rate / 2 + CHUNKS_IN_FLIGHT * chunk_bytes {
            let verb = if is_upload { "uploads" } else { "downloads" };
            let details = Details::new(format!("{rate} bytes per second"), format!("{debt} bytes beyond that"));
            report(cx, "store-rate-exceeded", &format!("{verb} faster than its settings allow"), details);
        }
    }
}
