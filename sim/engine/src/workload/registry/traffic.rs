//! Draws the requests of the fault phase, and the requests that follow their responses.

use tidelog_protocol::rng::Rng;

use super::checker::Reply;
use super::request::{Kind, Request, Schema, Setting, Subject};

/// The number of draws after which the workload moves on to new subjects. A deletion with an unknown outcome weakens the
/// checks of its subject for good.
const GENERATION_DRAWS: u64 = 30;
/// How many of the latest schemas and registrations the requests name again.
const RECENT: usize = 6;
const LEVELS: [&str; 4] = ["NONE", "BACKWARD", "FORWARD", "FULL_TRANSITIVE"];

/// An acknowledged registration.
#[derive(Clone, Copy, Debug)]
struct Registered {
    subject: Subject,
    schema: Schema,
    id: i64,
    version: i64,
}

#[derive(Debug)]
pub(super) struct Traffic {
    rng: Rng,
    /// Whether subjects are deleted at the end of their generation.
    cleans_up: bool,
    draws: u64,
    schemas: Vec<Schema>,
    registered: Vec<Registered>,
}

fn recent<T: Copy>(items: &[T], rng: &mut Rng) -> Option<T> {
    rng.pick(&items[items.len().saturating_sub(RECENT)..]).copied()
}

impl Traffic {
    pub(super) fn new(rng: Rng, cleans_up: bool) -> Self {
        Self { rng, cleans_up, draws: 0, schemas: Vec::new(), registered: Vec::new() }
    }

    /// Returns a subject of the generation after the current one.
    pub(super) fn unused_subject(&self, kind: Kind) -> Subject {
        Subject { generation: self.draws / GENERATION_DRAWS + 1, kind }
    }

    pub(super) fn new_schema(&mut self, reference: Option<(Subject, i64)>) -> Schema {
        let schema = Schema { number: self.schemas.len() as u64, has_default: self.rng.per_mille(850), reference };
        self.schemas.push(schema);
        schema
    }

    fn register(&mut self, subject: Subject) -> Request {
        let target = self.registered.iter().rfind(|it| it.subject.kind == Kind::Referenced);
        let (subject, reference) = match (subject.kind, target) {
            (Kind::Referring, Some(target)) => (subject, Some((target.subject, target.version))),
            (Kind::Referring, None) => (Subject { kind: Kind::Referenced, ..subject }, None),
            _ => (subject, None),
        };
        let schema = match recent(&self.schemas, &mut self.rng) {
            Some(known) if known.reference.is_some() == reference.is_some() && self.rng.per_mille(300) => known,
            _ => self.new_schema(reference),
        };
        Request::Register(subject, schema)
    }

    fn look_up(&mut self, Registered { subject, schema, id, .. }: Registered) -> Request {
        match self.rng.below(4) {
            0 | 1 => Request::FindId(subject, id),
            2 => Request::FindSchema(subject, schema),
            _ => Request::List(Some(subject)),
        }
    }

    /// Draws requests that are sent at the same time, each to another registry.
    pub(super) fn draw(&mut self) -> Vec<Request> {
        self.draws += 1;
        if self.cleans_up && self.draws.is_multiple_of(GENERATION_DRAWS) {
            let generation = self.draws / GENERATION_DRAWS - 1;
            let delete =
                |kind| Request::Delete { subject: Subject { generation, kind }, version: None, is_permanent: false };
            return [Kind::Deleted, Kind::Referring, Kind::InContext].map(delete).into();
        }
        let kind = Kind::ALL[self.rng.below(Kind::ALL.len() as u64) as usize];
        let subject = Subject { generation: self.draws / GENERATION_DRAWS, kind };
        let setting = if self.rng.per_mille(300) { Setting::Mode } else { Setting::Compatibility };
        let request = match (self.rng.below(20), recent(&self.registered, &mut self.rng)) {
            (0..=3, Some(known)) if known.subject.kind != Kind::Kept => {
                let version = self.rng.per_mille(500).then_some(known.version);
                let deletion = Request::Delete { subject: known.subject, version, is_permanent: false };
                // A new reference races with the deletion of its target.
                if known.subject.kind == Kind::Referenced {
                    return vec![deletion, self.register(Subject { kind: Kind::Referring, ..subject })];
                }
                deletion
            }
            (4..=6, Some(known)) => self.look_up(known),
            (7, _) => Request::List(None),
            (8, _) => Request::Get(subject, setting),
            (9 | 10, _) if setting == Setting::Mode => Request::Set(subject, setting, Some("READONLY")),
            (9 | 10, _) => Request::Set(subject, setting, LEVELS.get(self.rng.below(5) as usize).copied()),
            (11 | 12, _) => return (0..3).map(|_| self.register(subject)).collect(),
            _ => self.register(subject),
        };
        vec![request]
    }

    /// Returns the requests that follow a response at once.
    pub(super) fn follow_up(&mut self, reply: &Reply) -> Vec<Request> {
        if reply.status != 200 {
            return Vec::new();
        }
        match reply.sent.request {
            Request::Register(subject, schema) => {
                let [id, version] = ["id", "version"].map(|name| reply.body[name].as_i64().unwrap_or(1));
                let registered = Registered { subject, schema, id, version };
                self.registered.push(registered);
                vec![self.look_up(registered)]
            }
            Request::Delete { subject, version, is_permanent: false } if self.rng.per_mille(700) => {
                vec![Request::List(Some(subject)), Request::Delete { subject, version, is_permanent: true }]
            }
            Request::Delete { subject, .. } => vec![Request::List(Some(subject))],
            Request::Set(subject, Setting::Mode, Some("READONLY")) => {
                let mode = self.rng.per_mille(500).then_some("READWRITE");
                vec![Request::Get(subject, Setting::Mode), Request::Set(subject, Setting::Mode, mode)]
            }
            Request::Set(subject, setting, _) => vec![Request::Get(subject, setting)],
            _ => Vec::new(),
        }
    }
}
