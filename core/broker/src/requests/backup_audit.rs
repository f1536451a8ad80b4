//! Adds each backup to the audit log, once and with its outcome.
//!
//! Only the command knows the outcome. It sends that with its last request, and chooses one broker to log it. A command
//! that never does so is logged by the broker that has pinned its image, which precedes the copy of any record.

use tidelog_protocol::security::AclOperation;

use super::{Caller, Cx, audit};
use crate::backup_protocol::{Ending, Request, run_name};
use crate::collections::VecMap;
use crate::kafka::ErrorCode;

#[derive(Debug, Default)]
pub(super) struct BackupAudit {
    /// The runs that have a lease and a pin of the image here.
    watched: VecMap<u64, Caller>,
    last_logged: Option<u64>,
}

impl BackupAudit {
    /// Notes a run that pins the image.
    pub(super) fn watch(&mut self, run: u64, caller: &Caller) {
        self.watched.insert(run, caller.clone());
    }

    /// Handles the last request of a run.
    pub(super) fn end(&mut self, cx: &mut Cx<'_>, caller: &Caller, request: &Request) {
        let was_watched = self.watched.remove(&request.run).is_some();
        let must_log = if request.ending() == Ending::Unknown { was_watched } else { request.must_log };
        // A client repeats a request whose response was lost.
        if !must_log || self.last_logged == Some(request.run) {
            return;
        }
        self.last_logged = Some(request.run);
        let (outcome, result) = match request.ending() {
            Ending::Complete => ("complete", ErrorCode::None),
            Ending::Partial => ("partial", ErrorCode::None),
            Ending::Failed => ("failed", ErrorCode::UnknownServerError),
            Ending::Unknown => ("unknown", ErrorCode::UnknownServerError),
        };
        log(cx, caller, request.run, outcome, result);
    }

    /// Handles a run that has lost its lease.
    pub(super) fn abandon(&mut self, cx: &mut Cx<'_>, run: u64) {
        if let Some(caller) = self.watched.remove(&run) {
            log(cx, &caller, run, "abandoned", ErrorCode::RequestTimedOut);
        }
    }
}

fn log(cx: &mut Cx<'_>, caller: &Caller, run: u64, outcome: &str, result: ErrorCode) {
    let detail = format!("backup {}: {outcome}", run_name(run));
    audit::changed(cx, caller, AclOperation::Read, audit::CLUSTER, &detail, result.code());
}
