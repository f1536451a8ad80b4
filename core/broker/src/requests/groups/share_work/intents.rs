//! Sends the intents of share groups to the leaders of their partitions, until each is confirmed.
//!
//! An intent is sent only while both the group table and the loaded group have it. Its state epoch is the id of a write
//! after which the table had it, and only a response with that epoch confirms it. Earlier coordinators have used no
//! higher epoch, so once it is confirmed, the partition ignores every request that is still on its way.

use std::collections::BTreeMap;

use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::partitions::Partition;
use crate::coordinator::groups::share_topics::{ShareChange, ShareTopics};
use crate::coordinator::groups::write::WriteId;
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;
use crate::peer_protocol::{ShareBody, ShareMessage};
use crate::requests::Cx;
use crate::requests::resend::Resend;
use crate::time::{Duration, Instant};
use crate::work_limits::WorkLimit;

/// How long an intent waits after its partition had too many share groups.
const FULL_PARTITION_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The request is repeated from this time on.
    Sending(Instant),
    /// The response has yet to be stored in the group.
    Responded(Result<(), ErrorCode>),
    /// The partition refused the epoch, so the intent waits for a newer write.
    Fenced,
}

#[derive(Debug)]
struct Delivery {
    change: ShareChange,
    epoch: WriteId,
    stage: Stage,
    resend: Resend,
    /// Whether the partition had too many share groups at the latest attempt.
    is_refused: bool,
}

/// The intents of one share group that are being delivered.
#[derive(Debug, Default)]
pub(in crate::requests::groups) struct Deliveries {
    partitions: BTreeMap<Partition, Delivery>,
    /// The number of them whose stage is `Responded`.
    responded: usize,
}

/// The responses of some partitions, each with the intent that it is for.
pub(in crate::requests::groups) type Responses = Vec<(Partition, ShareChange, Result<(), ErrorCode>)>;

impl Deliveries {
    pub(in crate::requests::groups) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Brings the deliveries in line with the group's stored topics, and with those that it will have after its pending
    /// writes.
    pub(in crate::requests::groups) fn update(
        &mut self,
        cx: &Cx<'_>,
        coordinator: RaftGroupId,
        group: &str,
        latest: &ShareTopics,
    ) {
        let mut earlier = std::mem::take(self).partitions;
        let Some(table) = cx.view.groups(coordinator) else { return };
        let state = table.modern(group).filter(|state| state.kind() == GroupType::Share);
        let Some((state, epoch)) = state.zip(table.write_id(group)) else { return };
        for (partition, change) in state.share_topics().intents() {
            if latest.intent(partition) != Some(change) {
                continue;
            }
            let is_current = |it: &Delivery| it.change == change && (it.stage != Stage::Fenced || it.epoch == epoch);
            let new = || Delivery {
                change,
                epoch,
                stage: Stage::Sending(cx.now.mono),
                resend: Resend::default(),
                is_refused: false,
            };
            let delivery = earlier.remove(&partition).filter(is_current).unwrap_or_else(new);
            self.responded += usize::from(matches!(delivery.stage, Stage::Responded(_)));
            self.partitions.insert(partition, delivery);
        }
    }

    /// Sends the requests that are due.
    pub(in crate::requests::groups) fn send(&mut self, cx: &mut Cx<'_>, coordinator: RaftGroupId, group: &str) {
        let Some(image) = cx.view.image() else { return };
        let earlier = cx.actions.len();
        for ((topic, index), Delivery { change, epoch, stage, resend, .. }) in &mut self.partitions {
            if cx.config.settings.limits.is_reached(WorkLimit::ShareRequests, cx.actions.len() - earlier) {
                return;
            }
            let info = image.topic(*topic).and_then(|topic| topic.partitions.get(index.unsigned_abs() as usize));
            if let Some(partition) = info.map(|info| info.group)
                && matches!(*stage, Stage::Sending(from) if from <= cx.now.mono)
            {
                let body = ShareBody::Change { epoch: *epoch, change: *change };
                resend.poll(cx, partition, || ShareMessage { coordinator, partition, group: group.to_owned(), body });
            }
        }
    }

    /// Records a partition's response. Returns whether all partitions have now responded.
    pub(in crate::requests::groups) fn record(
        &mut self,
        partition: Partition,
        epoch: WriteId,
        result: Result<(), ErrorCode>,
    ) -> bool {
        let Some(delivery) = self.partitions.get_mut(&partition) else { return false };
        let is_final = matches!(result, Ok(()) | Err(ErrorCode::FencedStateEpoch | ErrorCode::GroupMaxSizeReached));
        if delivery.epoch == epoch && is_final && matches!(delivery.stage, Stage::Sending(_)) {
            delivery.stage = Stage::Responded(result);
            self.responded += 1;
        }
        self.responded == self.partitions.len()
    }

    /// Returns the partitions that have too many share groups for this one.
    pub(in crate::requests::groups) fn refused(&self) -> impl Iterator<Item = Partition> {
        self.partitions.iter().filter(|(_, delivery)| delivery.is_refused).map(|(partition, _)| *partition)
    }

    /// Forgets the refusals, and ends the pause after them.
    pub(in crate::requests::groups) fn retry_refused(&mut self, now: Instant) {
        for delivery in self.partitions.values_mut() {
            if std::mem::take(&mut delivery.is_refused)
                && let Stage::Sending(from) = &mut delivery.stage
            {
                *from = now;
            }
        }
    }

    /// Returns the responses that have arrived since the last call.
    pub(in crate::requests::groups) fn take_responses(&mut self, now: Instant) -> Responses {
        let mut responses = Responses::new();
        if std::mem::take(&mut self.responded) == 0 {
            return responses;
        }
        self.partitions.retain(|partition, delivery| {
            let Stage::Responded(result) = delivery.stage else { return true };
            responses.push((*partition, delivery.change, result));
            delivery.is_refused = result == Err(ErrorCode::GroupMaxSizeReached);
            delivery.stage = match result {
                Err(ErrorCode::FencedStateEpoch) => Stage::Fenced,
                _ => Stage::Sending(now + FULL_PARTITION_PAUSE),
            };
            result.is_err()
        });
        responses
    }
}
