//! The tables `[[fault]]`: what happens, to which target, and when.
//!
//! To add a kind of fault, add a variant to [`Action`] and a row to [`KINDS`], and carry it out in
//! `world/lab/faults.rs`.

use tidelog_protocol::kafka::{ApiKey, ErrorCode, SUPPORTED};
use tidelog_protocol::request_faults::{REJECTABLE, SUCCESSES};

use super::bad_records::{self, BadRecord};
use super::cluster::{BROKERS_MAX, NEEDS_STORE, Topic, parse_partition};
use super::document::{Item, Value};
use super::error::{Invalid, LabError, suggestion};
use super::scaling::{self, Change};
use super::section::Section;
use super::values::{self, HOUR, INT_MAX};
use crate::random::distribution::Latency;
use crate::scenario::SECOND;
use crate::scenario::plan::IsolationDirection;

/// The most faults in a file.
const FAULTS_MAX: usize = 1_000;

/// The kinds of faults that have the key `count`.
const COUNTED_KINDS: [&str; 6] = ["kill", "power_loss", "stop", "pause", "isolate", "wipe"];

/// A fault of a lab file. Durations are in microseconds.
#[derive(Clone, Debug)]
pub(crate) struct LabFault {
    /// The kind and the target as the file spells them, such as `kill controller`.
    pub(crate) label: String,
    pub(crate) line: usize,
    pub(crate) trigger: Trigger,
    pub(crate) action: Action,
    /// The operator's change, for [`Action::Change`].
    pub(crate) change: Option<Change>,
    /// The record, for [`Action::BadRecord`].
    pub(crate) record: Option<BadRecord>,
    pub(crate) target: Option<LabTarget>,
    /// The number of brokers that it strikes at once. Above 1 only for [`LabTarget::Any`].
    pub(crate) count: u32,
    /// The value of `for`. 0 for a fault that is over at once.
    pub(crate) lasts: u64,
}

/// When a fault fires.
#[derive(Clone, Debug)]
pub(crate) enum Trigger {
    /// Once, at a seeded time in this range.
    At(u64, u64),
    /// Repeatedly, with seeded gaps of this mean.
    Every(u64),
    /// Once, `after` the `nth` request of this API has reached a broker. If `before` is true, that request is lost.
    On { request: ApiKey, nth: u64, client: Option<String>, after: u64, before: Option<bool> },
}

/// The effect of a fault.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Kill,
    PowerLoss,
    Stop,
    Pause,
    Isolate {
        direction: IsolationDirection,
        clients: bool,
    },
    Split {
        side: u64,
    },
    Blackout,
    RollingRestart {
        gap: u64,
    },
    SlowNetwork {
        delay: u64,
    },
    MessageLoss {
        per_million: u64,
    },
    Reset,
    SlowDisk {
        sync: Latency,
    },
    SlowConsumer {
        processing_time: Latency,
    },
    /// Delays the requests to the object store, or fails them if there is no delay.
    Store {
        delay: Option<u64>,
    },
    FullDisk,
    DiskError,
    Wipe,
    /// A join, a decommission or a move.
    Change,
    ClockJump {
        millis: i64,
    },
    /// Rejects a request with `error`, or loses its response if there is none.
    Intercept {
        request: ApiKey,
        error: Option<ErrorCode>,
    },
    /// Appends a corrupt record, or one of another schema.
    BadRecord,
    RegistryOutage(OutageResponse),
}

/// What happens to a request during an outage of the schema registry.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OutageResponse {
    /// Its connection is closed.
    Close,
    /// It waits for the end of the outage.
    Hang,
    /// It gets this HTTP status.
    Status(u16),
}

/// The broker or client that a fault affects. It is resolved when the fault fires.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LabTarget {
    Broker(u32),
    Controller,
    Leader(String, i32),
    Follower(String, i32),
    GroupCoordinator(String),
    TransactionCoordinator(String),
    /// The broker that receives the request which triggers the fault.
    Receiver,
    Any,
    Client(String),
}

/// The declarations in the rest of the file.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) duration: u64,
    pub(super) brokers: u32,
    pub(super) has_store: bool,
    pub(super) topics: &'a [Topic],
}

/// The targets that a kind of fault takes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Targets {
    Nothing,
    Broker,
    BrokerOrClient,
    BrokerOrNothing,
    /// A broker, a client or nothing.
    Optional,
}

/// Reads the keys that only one kind of fault has.
type ReadAction = fn(&mut Section<'_>, Context<'_>, &Trigger) -> Result<Action, LabError>;

/// The kinds of faults, each with its targets, the default of `for` if it has that key, and its other keys.
const KINDS: &[(&str, Targets, Option<&str>, ReadAction)] = &[
    ("kill", Targets::BrokerOrClient, Some("1s"), |_, _, _| Ok(Action::Kill)),
    ("power_loss", Targets::Broker, Some("1s"), |_, _, _| Ok(Action::PowerLoss)),
    ("stop", Targets::BrokerOrClient, Some("1s"), |_, _, _| Ok(Action::Stop)),
    ("pause", Targets::BrokerOrClient, Some("1s"), |_, _, _| Ok(Action::Pause)),
    ("isolate", Targets::BrokerOrClient, Some("1s"), |section, _, _| read_isolate(section)),
    ("split", Targets::Nothing, Some("1s"), |section, context, _| read_split(section, context.brokers)),
    ("blackout", Targets::Nothing, Some("1s"), |_, _, _| Ok(Action::Blackout)),
    ("rolling_restart", Targets::Optional, Some("1s"), |section, _, _| {
        Ok(Action::RollingRestart { gap: section.or("gap", "2s", |text| values::duration(text, 0, HOUR))? })
    }),
    ("slow_network", Targets::BrokerOrClient, Some("1s"), |section, _, _| {
        Ok(Action::SlowNetwork { delay: section.required("delay", |text| values::duration(text, 0, 60 * SECOND))? })
    }),
    ("message_loss", Targets::Nothing, Some("1s"), |section, _, _| {
        Ok(Action::MessageLoss { per_million: section.required("percent", per_million)? })
    }),
    ("reset", Targets::Broker, None, |_, _, _| Ok(Action::Reset)),
    ("slow_disk", Targets::Broker, Some("1s"), |section, _, _| {
        Ok(Action::SlowDisk { sync: section.required("disk_sync", values::latency)? })
    }),
    ("slow_consumer", Targets::BrokerOrClient, Some("1s"), |section, _, _| {
        Ok(Action::SlowConsumer { processing_time: section.required("processing_time", values::processing_time)? })
    }),
    ("slow_store", Targets::BrokerOrNothing, Some("1s"), |section, context, _| {
        let delay = section.required("delay", |text| values::duration(text, 0, 60 * SECOND))?;
        store_action(section, context, Some(delay))
    }),
    ("store_outage", Targets::BrokerOrNothing, Some("1s"), |section, context, _| store_action(section, context, None)),
    ("full_disk", Targets::Broker, Some("1s"), |_, _, _| Ok(Action::FullDisk)),
    ("disk_error", Targets::Broker, Some("1s"), |_, _, _| Ok(Action::DiskError)),
    ("wipe", Targets::Broker, Some("1s"), |_, _, _| Ok(Action::Wipe)),
    ("join", Targets::Nothing, None, |section, _, trigger| match trigger {
        Trigger::Every(_) => Err(section.error("every", "cannot repeat a join; write one fault for each new broker")),
        Trigger::At(..) | Trigger::On { .. } => Ok(Action::Change),
    }),
    ("decommission", Targets::Broker, None, |_, _, _| Ok(Action::Change)),
    ("move", Targets::Nothing, None, |_, _, _| Ok(Action::Change)),
    ("clock_jump", Targets::Broker, None, |section, _, _| {
        Ok(Action::ClockJump { millis: section.required("by", signed_millis)? })
    }),
    ("lose_response", Targets::Optional, Some("0s"), |section, _, trigger| {
        Ok(Action::Intercept { request: read_request(section, trigger, &served_apis())?, error: None })
    }),
    ("error", Targets::Optional, Some("0s"), |section, _, trigger| {
        let request = read_request(section, trigger, &REJECTABLE)?;
        Ok(Action::Intercept { request, error: Some(section.required("error", error_code)?) })
    }),
    ("corrupt_record", Targets::Nothing, None, |_, _, _| Ok(Action::BadRecord)),
    ("other_schema", Targets::Nothing, None, |_, _, _| Ok(Action::BadRecord)),
    ("registry_outage", Targets::Optional, Some("1s"), |section, _, _| {
        Ok(Action::RegistryOutage(section.or("response", "close", outage_response)?))
    }),
];

/// Reads all faults of a file.
pub(super) fn read_all(root: &mut Section<'_>, context: Context<'_>) -> Result<Vec<LabFault>, LabError> {
    let items = match root.item("fault").map(|item| &item.value) {
        None => return Ok(Vec::new()),
        Some(Value::List(items)) if items.len() <= FAULTS_MAX => items,
        Some(Value::List(_)) => return Err(root.error("fault", format_args!("may occur at most {FAULTS_MAX} times"))),
        Some(_) => return Err(root.error("fault", "is a list; write [[fault]], and number its items from 1")),
    };
    let is_join = |item: &Item| item.entries().iter().any(|(key, it)| key == "kind" && it.scalar() == Some("join"));
    let mut joined = context.brokers;
    let context = Context { brokers: joined + items.iter().filter(|item| is_join(item)).count() as u32, ..context };
    if context.brokers > BROKERS_MAX {
        return Err(root.error("fault", format_args!("has too many joins: the limit is {BROKERS_MAX} brokers in all")));
    }
    let read = |(number, item)| {
        let fault = root.within(&format!("fault.{number}"), Some(item), |it| read_fault(it, context, joined));
        joined += u32::from(is_join(item));
        fault
    };
    (1_usize..).zip(items).map(read).collect()
}

fn read_fault(section: &mut Section<'_>, context: Context<'_>, joined: u32) -> Result<LabFault, LabError> {
    let kinds: Vec<_> = KINDS.iter().map(|kind| (kind.0, kind)).collect();
    let &(kind, targets, lasts, read_action) = section.required("kind", |text| values::choice(text, &kinds))?;
    let trigger = read_trigger(section, context.duration)?;
    let parse = |text: &str| match parse_target(text, context)? {
        LabTarget::Client(_) if matches!(targets, Targets::Broker | Targets::BrokerOrNothing) => {
            Err(Invalid(format!("`{kind}` needs a broker")))
        }
        LabTarget::Receiver if !matches!(trigger, Trigger::On { .. }) => {
            Err(Invalid("only a fault with `on` has a receiver".to_owned()))
        }
        target => Ok((target, format!("{kind} {text}"))),
    };
    let target = match targets {
        Targets::Nothing => None,
        Targets::Optional | Targets::BrokerOrNothing => section.optional("target", parse)?,
        Targets::Broker | Targets::BrokerOrClient => Some(section.required("target", parse)?),
    };
    let (target, label) = target.unzip();
    let lasts = lasts.map(|default| section.or("for", default, |text| values::duration(text, 0, HOUR))).transpose()?;
    let count = section.optional("count", |text| parse_count(text, kind, target.as_ref(), context.brokers))?;
    let count = count.unwrap_or(1);
    let label = label.unwrap_or_else(|| kind.to_owned());
    Ok(LabFault {
        label: if count > 1 { format!("{label} {count}") } else { label },
        line: section.line_of(""),
        action: read_action(section, context, &trigger)?,
        change: scaling::read(kind, section, context.topics, context.brokers, joined)?,
        record: bad_records::read(kind, section, context.topics)?,
        trigger,
        target,
        count,
        lasts: lasts.unwrap_or(0),
    })
}

fn parse_count(text: &str, kind: &str, target: Option<&LabTarget>, brokers: u32) -> Result<u32, Invalid> {
    if !COUNTED_KINDS.contains(&kind) {
        return Err(Invalid(format!("only these kinds strike several brokers: {}", COUNTED_KINDS.join(", "))));
    }
    if target != Some(&LabTarget::Any) {
        return Err(Invalid("it needs `target = \"any\"`".to_owned()));
    }
    values::integer(text, 1, brokers.into())
}

fn read_trigger(section: &mut Section<'_>, duration: u64) -> Result<Trigger, LabError> {
    let at = section.optional("at", |text| match values::range(text, HOUR)? {
        (low, high) if high < duration => Ok(Trigger::At(low, high)),
        _ => Err(Invalid(format!("the experiment ends at {}; raise `duration`", values::show_duration(duration)))),
    })?;
    let every = section.optional("every", |text| values::duration(text, 10_000, HOUR).map(Trigger::Every))?;
    let on = section.item("on").is_some().then(|| section.table("on", read_on)).transpose()?;
    match (at, every, on) {
        (Some(trigger), None, None) | (None, Some(trigger), None) | (None, None, Some(trigger)) => Ok(trigger),
        _ => Err(section.missing(&["every"], section.error("", "needs exactly one of `at`, `on` and `every`"))),
    }
}

fn read_on(on: &mut Section<'_>) -> Result<Trigger, LabError> {
    Ok(Trigger::On {
        request: on.required("request", |text| api(text, &served_apis()))?,
        nth: on.or("nth", 1, |text| values::integer(text, 1, INT_MAX))?,
        client: on.optional("client", |text| Ok(text.to_owned()))?,
        after: on.or("after", "0s", |text| values::duration(text, 0, HOUR))?,
        before: on.optional("before", values::flag)?,
    })
}

fn parse_target(text: &str, context: Context<'_>) -> Result<LabTarget, Invalid> {
    let (kind, name) = text.split_once(':').map_or((text, ""), |(kind, name)| (kind, name.trim()));
    let partition = || parse_partition(name, &format!("{kind}:"), context.topics);
    match (kind, name.is_empty()) {
        ("broker", false) => values::integer(name, 1, context.brokers.into())
            .map(LabTarget::Broker)
            .map_err(|_| Invalid(format!("the brokers are 1 to {}", context.brokers))),
        ("controller", true) => Ok(LabTarget::Controller),
        ("leader", _) => partition().map(|(topic, index)| LabTarget::Leader(topic, index)),
        ("follower", _) => partition().map(|(topic, index)| LabTarget::Follower(topic, index)),
        ("coordinator", false) => Ok(LabTarget::GroupCoordinator(name.to_owned())),
        ("transaction_coordinator", false) => Ok(LabTarget::TransactionCoordinator(name.to_owned())),
        ("receiver", true) => Ok(LabTarget::Receiver),
        ("any", true) => Ok(LabTarget::Any),
        ("client", false) => Ok(LabTarget::Client(name.to_owned())),
        _ => {
            let forms = "broker:ID controller leader:TOPIC-PARTITION follower:TOPIC-PARTITION coordinator:GROUP \
                         transaction_coordinator:ID receiver any client:NAME";
            let forms: Vec<&str> = forms.split(' ').collect();
            Err(Invalid(suggestion(text, &forms)))
        }
    }
}

fn store_action(section: &Section<'_>, context: Context<'_>, delay: Option<u64>) -> Result<Action, LabError> {
    if context.has_store { Ok(Action::Store { delay }) } else { Err(section.error("kind", NEEDS_STORE)) }
}

fn read_isolate(section: &mut Section<'_>) -> Result<Action, LabError> {
    use IsolationDirection::{Both, Deaf, Mute};
    let directions = [("both", Both), ("inbound", Deaf), ("outbound", Mute)];
    let direction = section.or("direction", "both", |text| values::choice(text, &directions))?;
    Ok(Action::Isolate { direction, clients: section.or("clients", true, values::flag)? })
}

fn read_split(section: &mut Section<'_>, brokers: u32) -> Result<Action, LabError> {
    let item = section.item("brokers");
    let mut side = 0_u64;
    if let Some(item) = item
        && let Value::List(ids) = &item.value
    {
        section.note("brokers", item);
        let bit = |id: &str| values::integer::<u32>(id, 1, brokers.into()).ok().map(|id| 1 << (id - 1));
        side = ids.iter().try_fold(0, |side, id| Some(side | bit(id.scalar()?)?)).unwrap_or(0);
    }
    if side == 0 || side.count_ones() == brokers {
        let problem = format_args!("must list some but not all of the brokers 1 to {brokers}, such as [1, 2]");
        return Err(section.error("brokers", problem));
    }
    Ok(Action::Split { side })
}

/// Reads the API that a fault intercepts, which is that of its trigger by default.
fn read_request(section: &mut Section<'_>, trigger: &Trigger, allowed: &[ApiKey]) -> Result<ApiKey, LabError> {
    match trigger {
        Trigger::On { request, .. } => section.or("request", format_args!("{request:?}"), |text| api(text, allowed)),
        Trigger::At(..) | Trigger::Every(_) => section.required("request", |text| api(text, allowed)),
    }
}

fn served_apis() -> Vec<ApiKey> {
    SUPPORTED.iter().map(|(api, ..)| *api).collect()
}

fn api(text: &str, allowed: &[ApiKey]) -> Result<ApiKey, Invalid> {
    values::choice(text, &allowed.iter().map(|api| (format!("{api:?}"), *api)).collect::<Vec<_>>())
}

fn error_code(text: &str) -> Result<ErrorCode, Invalid> {
    let names: Vec<_> = ErrorCode::ALL.iter().map(|error| (error.name(), *error)).collect();
    match text.parse().ok().and_then(ErrorCode::from_code).map_or_else(|| values::choice(text, &names), Ok)? {
        error if SUCCESSES.contains(&error) => {
            Err(Invalid("clients take this code for a success, but the request is not applied".to_owned()))
        }
        error => Ok(error),
    }
}

fn outage_response(text: &str) -> Result<OutageResponse, Invalid> {
    let named = values::choice(text, &[("close", OutageResponse::Close), ("hang", OutageResponse::Hang)]);
    named
        .or_else(|_| values::integer(text, 400, 599).map(OutageResponse::Status))
        .map_err(|_| Invalid("expected \"close\", \"hang\", or an HTTP status from 400 to 599".to_owned()))
}

fn per_million(percent: &str) -> Result<u64, Invalid> {
    let rate = values::scaled(percent, 10_000).filter(|rate| *rate <= 1_000_000);
    rate.ok_or_else(|| Invalid("expected a number from 0 to 100".to_owned()))
}

fn signed_millis(text: &str) -> Result<i64, Invalid> {
    let millis = (values::duration(text.strip_prefix(['-', '+']).unwrap_or(text), 1_000, 8 * HOUR)? / 1_000) as i64;
    Ok(if text.starts_with('-') { -millis } else { millis })
}
