//! Checks that a journal does not keep a volume full by itself.

use std::collections::BTreeMap;

use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{FileKind, NodeId};

use super::hooks::{Context, Oracle};
use crate::machine::host::Host;
use crate::scenario::{SECOND, Scenario};

/// How long a journal may take to shrink, in microseconds.
const SHRINKS_WITHIN: u64 = 8 * SECOND;

pub(super) struct VolumesOracle {
    /// Since when each broker's volume has been nearly full, with a journal that takes most of it.
    crowded_since: BTreeMap<NodeId, u64>,
}

impl Oracle for VolumesOracle {
    fn rules() -> &'static str {
        "journal-fills-disk"
    }

    fn new(_: &Scenario) -> Self {
        Self { crowded_since: BTreeMap::new() }
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        let Some((volume, process)) = host.volume.as_ref().zip(host.process.as_ref()) else { return };
        let released = process.broker.inspect().released_bulk_files();
        let files = host.disk.files().filter(|file| file.kind() == FileKind::Journal && !released.contains(file));
        let journal: u64 = files.map(|file| host.disk.allocated(file)).sum();
        let size = volume.spec.bytes;
        let is_crowded = journal > size / 2 && volume.free(&host.disk, cx.now) < size / 8;
        let since = self.crowded_since.entry(cx.node).or_insert(cx.now);
        // Another program may have taken the space that the checkpoints need.
        if !is_crowded || volume.taken_until > *since || !host.is_healthy_since(*since) {
            *since = cx.now;
        } else if cx.now - *since > SHRINKS_WITHIN {
            let problem = format!("its journal takes {journal} of the {size} bytes of a nearly full disk");
            let message = format!("Broker {} keeps its disk full: {problem}.", cx.node);
            let details = Details::new("a journal that shrinks when the disk fills up", problem)
                .about([Subject::Broker(cx.node)])
                .fact(Fact::broker(*since, cx.node, "fills most of its disk with its journal"))
                .fact(cx.fact("has not freed that space"));
            cx.findings.liveness("journal-fills-disk", cx.node, message, details);
        }
    }
}
