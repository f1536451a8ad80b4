//! Checks that a new producer fences the earlier ones of its transactional id, and that nothing else does.

use super::Transactions;
use crate::violation::Violations;
use crate::{Details, Fact, Stamp, Subject};

/// A transaction that is younger than this, in microseconds, cannot have timed out. A coordinator waits at least a
/// second, by a clock that may be fast.
const TIMEOUT_MIN: u64 = 750_000;
/// The time within which a request that has reached a broker takes effect, in microseconds.
const EFFECT_WITHIN: u64 = 10_000_000;

/// Identifies one producer of a transactional id, from its initialization on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Session(usize);

#[derive(Debug)]
struct SessionInfo {
    id: String,
    started: u64,
    initialized: Option<Stamp>,
    /// No transaction that began before this time is still open.
    settled: u64,
    /// Whether the producer may have created its transactional id again after the id expired.
    may_outlive_id: bool,
}

#[derive(Debug, Default)]
pub(super) struct Producers {
    sessions: Vec<SessionInfo>,
    /// The transactional id and arrival time of each InitProducerId request that named no producer id.
    takeovers: Vec<(String, u64)>,
    interrupted: Option<u64>,
}

impl Producers {
    pub(super) fn transactional_id(&self, session: Session) -> &str {
        &self.sessions[session.0].id
    }

    /// Checks a successful commit, given when its transaction began, when it was first sent, and when it ended.
    pub(super) fn committed(
        &mut self,
        session: Session,
        [began, sent, ended]: [Stamp; 3],
        violations: &mut Violations,
    ) {
        self.sessions[session.0].settled = sent.at;
        let own = &self.sessions[session.0];
        let Some(initialized) = own.initialized.filter(|_| !own.may_outlive_id) else { return };
        let newer =
            self.sessions[session.0..].iter().filter(|other| other.id == own.id && other.started > initialized.at);
        let Some(fenced_at) = newer.filter_map(|other| other.initialized).find(|it| it.at < began.at) else { return };
        violations.add("zombie-write", own.id.clone(), || {
            let message = format!("A producer of {} committed a transaction after it had been fenced.", own.id);
            let details = Details::new("the old producer's commit fails with PRODUCER_FENCED", "it succeeds")
                .about([Subject::TransactionalId(own.id.clone())])
                .fact(initialized.fact(format!("A producer initializes {}", own.id)))
                .fact(fenced_at.fact(format!("A newer producer initializes {}", own.id)))
                .fact(began.fact("The old producer begins a transaction"))
                .fact(ended.fact("The old producer's commit succeeds"));
            (message, details)
        });
    }
}

impl Transactions {
    /// Records that a new producer started to initialize a transactional id.
    pub fn initializing(&mut self, transactional_id: &str) -> Session {
        let (id, started) = (transactional_id.to_owned(), self.now.at);
        let info = SessionInfo { id, started, initialized: None, settled: started, may_outlive_id: false };
        self.producers.sessions.push(info);
        Session(self.producers.sessions.len() - 1)
    }

    /// Records that the initialization succeeded.
    pub fn initialized(&mut self, session: Session) {
        self.producers.sessions[session.0].initialized = Some(self.now);
    }

    /// Records that an InitProducerId request without a producer id reached a broker. Each one may fence a producer,
    /// even if it is that producer's own delayed request.
    pub fn takeover_requested(&mut self, transactional_id: &str) {
        self.producers.takeovers.push((transactional_id.to_owned(), self.now.at));
    }

    /// Records that an InitProducerId request with a producer id reached a cluster that may have expired the
    /// transactional id. A fenced producer then creates the id again, as it does in Kafka.
    pub fn recreation_requested(&mut self, transactional_id: &str) {
        let sessions = self.producers.sessions.iter_mut().filter(|session| session.id == transactional_id);
        sessions.for_each(|session| session.may_outlive_id = true);
    }

    /// Records an event that may abort any transaction early: an operator's request, or a leap of a broker's clock.
    pub fn interrupted(&mut self) {
        self.producers.interrupted = Some(self.now.at);
    }

    /// Checks a producer that stopped because it was fenced.
    pub fn fenced(&mut self, session: Session) {
        self.situations.insert("producer_fenced");
        let fencing = &self.producers;
        let SessionInfo { id, started, settled, .. } = &fencing.sessions[session.0];
        let takeovers = fencing.takeovers.iter().filter(|(of, at)| of == id && at + EFFECT_WITHIN >= *started);
        let interrupted = fencing.interrupted.is_some_and(|at| at + EFFECT_WITHIN >= *settled);
        if takeovers.count() > 1 || interrupted || self.now.at - settled >= TIMEOUT_MIN {
            return;
        }
        self.violations.add("fenced-without-cause", id.clone(), || {
            let message = format!(
                "A producer of {id} was fenced, although it had no successor and its transaction had not timed out."
            );
            let details = Details::new(
                "the producer keeps its epoch",
                format!("it is fenced after {} ms", (self.now.at - settled) / 1_000),
            )
            .about([Subject::TransactionalId(id.clone())])
            .fact(Fact::new(*settled, format!("The only producer of {id} initializes or commits")))
            .fact(self.now.fact("The producer is fenced"));
            (message, details)
        });
    }
}
