//! A static member (KIP-345) whose place another process takes again and again, while the one before goes on as if nothing had happened: nobody
//! hears it any more, whoever coordinates. They are alone in their group, so nothing else has it written down who they are.
//!
//! Somebody else asks all brokers where the group stands: also those that do not know yet that they coordinate no longer. He has read something
//! himself, without a group to share it with; where he stopped he committed once, and asks for that, too.

use tidelog_core::client::{CallId, Config, Failure, Input, Outcome};
use tidelog_core::kafka::{ErrorCode, ResponseBody};
use tidelog_core::rng::Rng;

use super::raw_connections::Lines;
use super::raw_member::{
    COMMIT_VERSION, Consumer, FETCH_VERSION, JOIN_VERSION, coordinator, find_coordinator, positions,
};
use crate::scenario::GroupSpec;
use crate::workload::program::{Program, WorkloadContext};

/// Who asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Who {
    /// Nobody of the group: where is the coordinator?
    Finder,
    Member,
    /// Another has its place.
    Former,
    /// Somebody asks where a group stands.
    Stranger,
    /// He commits.
    Reader,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Twins {
    spec: GroupSpec,
    group: String,
    brokers: u32,
    config: Config,
    rng: Rng,
    lines: Lines<Who>,
    /// Where an answer is waited for.
    asked: Option<u64>,
    coordinator: Option<i32>,
    member: Consumer,
    former: Option<Consumer>,
    /// Who is in no group; and whether his commit counts.
    reader: (Consumer, bool),
    /// What was committed last: no offset is committed twice.
    offset: i64,
    draining: bool,
}

impl Twins {
    pub(super) fn new(spec: GroupSpec, group: u32, brokers: u32, config: Config, rng: Rng) -> Self {
        let reader = (Consumer::new(format!("reader-{group}"), 0, 0), false);
        let group = format!("twins-{group}");
        let member = Self::another(&spec, &group);
        Self {
            spec,
            group,
            brokers,
            config,
            rng,
            lines: Lines::new(),
            asked: None,
            coordinator: None,
            member,
            former: None,
            reader,
            offset: 0,
            draining: false,
        }
    }

    fn another(spec: &GroupSpec, group: &str) -> Consumer {
        let millis = |micros: u64| (micros / 1_000) as i32;
        let consumer = Consumer::new(group.to_owned(), millis(spec.session), millis(spec.rebalance));
        Consumer { instance: Some("twin".to_owned()), ..consumer }
    }

    /// One of them says something to their coordinator.
    fn act(&mut self, desk: &WorkloadContext<'_>) -> (Who, i16, tidelog_core::kafka::RequestBody) {
        self.offset += 1;
        let place = self.rng.pick(&desk.shared.partitions()).cloned();
        let chance = self.rng.below(1_000);
        if let Some((former, place)) = self.former.as_ref().zip(place.clone())
            && chance < 200
        {
            return (Who::Former, COMMIT_VERSION, former.commit(place, self.offset));
        }
        let (version, body) = match &self.member {
            member if member.generation < 0 => (JOIN_VERSION, member.join()),
            member if !member.assigned => (5, member.sync()),
            member if chance < 400 => (4, member.heartbeat()),
            member if chance < 900 && place.is_some() => {
                (COMMIT_VERSION, member.commit(place.unwrap_or_default(), self.offset))
            }
            member => {
                self.former = Some(member.clone());
                self.member = Self::another(&self.spec, &self.group);
                (JOIN_VERSION, self.member.join())
            }
        };
        (Who::Member, version, body)
    }

    fn learn(&mut self, who: Who, answer: &ResponseBody) {
        let heard = match who {
            Who::Former => self.former.as_mut().map(|former| former.heard(answer)),
            Who::Member | Who::Finder | Who::Stranger | Who::Reader => Some(self.member.heard(answer)),
        };
        match heard {
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => self.coordinator = None,
            Some(ErrorCode::None) | None => {}
            // It was given up, and comes back under its name.
            Some(ErrorCode::UnknownMemberId) if who == Who::Member => {
                self.member = Self::another(&self.spec, &self.group);
            }
            Some(_) if who == Who::Member => self.member.generation = -1,
            Some(_) => {}
        }
    }
}

impl Program for Twins {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _life: u64) -> Config {
        self.lines.forget();
        self.asked = None;
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if self.draining {
            return;
        }
        desk.wake = Some(desk.now + self.rng.between(1, 2 * self.spec.pause));
        if self.rng.per_mille(500) {
            let node = self.rng.between(1, u64::from(self.brokers)) as i32;
            let conn = self.lines.to(node, &mut desk.net_effects);
            let place = self.rng.pick(&desk.shared.partitions()).cloned().filter(|_| !self.reader.1);
            let (who, version, body) = match place {
                Some(place) => {
                    self.offset += 1;
                    (Who::Reader, COMMIT_VERSION, self.reader.0.commit(place, self.offset))
                }
                None if self.rng.per_mille(500) => (Who::Stranger, FETCH_VERSION, positions(&self.reader.0.group)),
                None => (Who::Stranger, FETCH_VERSION, positions(&self.group)),
            };
            self.lines.send(conn, version, &body, who, &mut desk.net_effects);
        }
        if self.asked.is_some() {
            // An answer that does not come is not waited for until the end.
            if self.rng.per_mille(30) {
                self.lines.all().into_iter().for_each(|conn| self.lines.cut(conn, &mut desk.net_effects));
                (self.coordinator, self.asked) = (None, None);
            }
            return;
        }
        let (node, (who, version, body)) = match self.coordinator {
            Some(node) => (node, self.act(desk)),
            None => {
                let node = self.rng.between(1, u64::from(self.brokers)) as i32;
                (node, (Who::Finder, 6, find_coordinator(&self.group)))
            }
        };
        let conn = self.lines.to(node, &mut desk.net_effects);
        self.lines.send(conn, version, &body, who, &mut desk.net_effects);
        self.asked = Some(conn);
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        self.asked = self.asked.filter(|asked| !matches!(input, Input::Disconnected { conn } if conn == *asked));
        for (who, body) in self.lines.heard(input, &mut desk.net_effects) {
            match who {
                Who::Stranger => continue,
                Who::Reader => {
                    self.reader.1 |= self.reader.0.heard(&body) == ErrorCode::None;
                    continue;
                }
                Who::Finder | Who::Member | Who::Former => {}
            }
            self.asked = None;
            match (who, body) {
                (Who::Finder, ResponseBody::FindCoordinator(told)) => self.coordinator = coordinator(&told),
                (who, told) => self.learn(who, &told),
            }
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _desk: &mut WorkloadContext<'_>) {
        panic!("nobody called {call:?}");
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining
    }

    fn waiting_for(&self) -> String {
        "nothing".to_owned()
    }
}
