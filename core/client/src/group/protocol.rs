//! The membership of a consumer, in either group protocol.

use crate::api::Effect;
use crate::connections::{Connections, Lost};
use crate::coordinator_link::CoordinatorLink;
use crate::heartbeat::HeartbeatMember;
use crate::member::{Event, Member};
use crate::metadata::Metadata;
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::time::Instant;

#[derive(Debug)]
pub(super) enum AnyMember {
    Classic(Box<Member>),
    Consumer(Box<HeartbeatMember>),
}

/// Evaluates an expression for the member of either variant.
macro_rules! either {
    ($any:expr, $member:ident => $value:expr) => {
        match $any {
            AnyMember::Classic($member) => $value,
            AnyMember::Consumer($member) => $value,
        }
    };
}

impl AnyMember {
    pub(super) fn link(&self) -> &CoordinatorLink {
        either!(self, member => &member.link)
    }

    pub(super) fn link_mut(&mut self) -> &mut CoordinatorLink {
        either!(self, member => &mut member.link)
    }

    pub(super) fn id(&self) -> &str {
        either!(self, member => member.id())
    }

    /// The generation or the member epoch, or -1 outside the group.
    pub(super) fn generation(&self) -> i32 {
        match self {
            Self::Classic(member) => member.generation(),
            Self::Consumer(member) => member.epoch().unwrap_or(-1),
        }
    }

    pub(super) fn expedite_heartbeat(&mut self) {
        either!(self, member => member.expedite_heartbeat());
    }

    pub(super) fn leave(&mut self, for_good: bool) {
        either!(self, member => member.leave(for_good));
    }

    pub(super) fn end(&mut self) {
        either!(self, member => member.end());
    }

    pub(super) fn is_gone(&self) -> bool {
        either!(self, member => member.is_gone())
    }

    pub(super) fn drive(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        either!(self, member => member.drive(now, metadata, net, out));
    }

    pub(super) fn on_result(&mut self, now: Instant, result: Result<ResponseBody, Lost>) -> Option<Event> {
        either!(self, member => member.on_result(now, result))
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        either!(self, member => member.deadline(now))
    }
}
