//! Checks that a broker does not trust its disk too much: it reports no entry as durable before the write has
//! completed, checkpoints only bytes that are synced, and serves no corrupt batch.

use tidelog_broker::disk::DiskCommand;
use tidelog_properties::{Details, Subject};
use tidelog_protocol::id::OpId;
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::batch::{Check, views};

use super::bulk_files::checkpoints::{is_state_blob, plain_segments};
use super::durability::Writes;
use super::hooks::{Context, Emitted, Oracle, Responded};
use crate::machine::host::Host;
use crate::scenario::Scenario;

pub(super) struct DisksOracle {
    writes: Writes,
}

impl Oracle for DisksOracle {
    fn rules() -> &'static str {
        "damage-made damage-served damage-accepted durable-early checkpoint-unsynced restart went-on full-start"
    }

    fn new(_: &Scenario) -> Self {
        Self { writes: Writes::default() }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.writes.exited(cx.node);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if let Some((message, details)) = self.writes.event(cx.now, cx.node, emitted.event) {
            cx.findings.invariant("durable-early", cx.node, message, details);
        }
    }

    /// The client history would not show a corrupt batch, because the simulator's clients just fetch it again.
    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let ResponseBody::Fetch(fetch) = &sent.response.body else { return };
        let records = fetch.responses.iter().flat_map(|topic| &topic.partitions).filter_map(|it| it.records.as_ref());
        if let Some(damage) = records.flat_map(|it| views(it.to_bytes(), Check::Crc)).find_map(Result::err) {
            let message = format!("Broker {} returned a corrupt batch in a Fetch response: {damage}.", cx.node);
            let details = Details::new("batches with valid checksums", damage.to_string())
                .about([Subject::Request(cx.node, sent.conn, sent.id)])
                .fact(cx.fact("returns a corrupt batch in a Fetch response"));
            cx.findings.invariant("damage-served", cx.node, message, details);
        }
    }

    fn on_disk_command(&mut self, cx: &mut Context<'_>, host: &Host, command: &DiskCommand) {
        let DiskCommand::Write { file, bytes, .. } = command else { return };
        if !is_state_blob(*file) {
            return;
        }
        for (segment, len) in plain_segments(&bytes.concat()) {
            let Some(at) = host.disk.first_unsynced(segment).filter(|at| *at < len) else { continue };
            let action =
                format!("writes a checkpoint with {len} bytes of {segment}, which is synced only up to byte {at}");
            let details = Details::new("a sync covers the bytes first", format!("byte {at} is only in the page cache"))
                .about([Subject::File(segment)])
                .fact(cx.fact(&action));
            cx.findings.invariant("checkpoint-unsynced", cx.node, format!("Broker {} {action}.", cx.node), details);
        }
    }

    fn on_journal_write(&mut self, cx: &mut Context<'_>, op: OpId) {
        self.writes.issued(cx.now, cx.node, op);
    }

    fn on_disk_done(&mut self, cx: &mut Context<'_>, op: OpId) {
        self.writes.done(cx.now, cx.node, op);
    }
}
