//! Follows the replication stream, and confirms to the server what the worker has stored.

use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{Error, Result};

use super::audit;
use super::backfill::Backfill;
use super::catalog::Catalog;
use super::earlier::Mark;
use super::guard::Guard;
use super::hiding;
use super::link::{Link, SILENCE_REPORTED};
use super::monitor::Monitor;
use super::origin::History;
use super::overlaps::Overlaps;
use super::part;
use super::partitions::Partitions;
use super::reselect::Reselect;
use super::seen::Seen;
use super::session::{self, execute, now_nanos};
use super::signals::Signals;
use super::tables::Survey;
use super::visibility::Visibility;
use crate::events::{Decoder, Item};
use crate::offset::{Lsn, Offset};
use crate::pgoutput::{self, Message, Relation};
use crate::queue::{Queue, TICK};
use crate::settings::Settings;
use crate::state::{Request, State};

/// How long a record waits for others to share its chunk.
const LINGER: Duration = Duration::from_millis(10);
/// The interval between offsets that follow no record.
const IDLE_OFFSET_INTERVAL: Duration = Duration::from_secs(1);
/// The capacity that the buffer of a message keeps after a large row.
const BODY_BYTES_KEPT: usize = 64 * 1024;

/// The connections and state that the stream takes over from the start of the attempt.
pub(super) struct Start {
    pub replication: Connection,
    pub sql: Connection,
    pub survey: Survey,
    pub offset: Offset,
    pub state: State,
    pub is_resuming: bool,
}

pub(super) fn run(settings: &Settings, queue: &Queue, start: Start) -> Result<()> {
    let Start { replication, mut sql, survey, offset, mut state, is_resuming } = start;
    let mut monitor = Monitor::new(settings, survey, &state);
    monitor.check(&mut sql, &mut state)?;
    let now = Instant::now();
    let mut stream = Stream {
        settings,
        queue,
        is_standby: part::is_standby(&mut sql)?,
        backfill: Backfill::new(settings, queue, &mut sql, &state)?,
        link: Link::start(settings, replication, queue, offset.resume)?,
        sql,
        guard: Guard::new(settings, queue),
        monitor,
        catalog: Catalog::default(),
        decoder: Decoder::new(settings, offset, is_resuming),
        signals: Signals::default(),
        overlaps: Overlaps::default(),
        partitions: Partitions::default(),
        visibility: Visibility::default(),
        reselect: Reselect::new(settings),
        seen: Seen::new(settings),
        mark: Mark::default(),
        described: None,
        body: Vec::new(),
        state,
        saved: State::default(),
        is_silent: false,
        flushed_at: now,
        heartbeat_at: now,
    };
    let result = stream.save_state().and_then(|()| stream.follow());
    // If this last confirmation fails, the next attempt sends it.
    let _ = stream.link.send_status(false);
    result
}

struct Stream<'a> {
    settings: &'a Settings,
    queue: &'a Queue,
    link: Link<'a>,
    /// A second session, because the first accepts no queries while it streams.
    sql: Connection,
    guard: Guard<'a>,
    monitor: Monitor<'a>,
    backfill: Backfill<'a>,
    catalog: Catalog,
    decoder: Decoder<'a>,
    signals: Signals,
    overlaps: Overlaps,
    partitions: Partitions,
    visibility: Visibility,
    reselect: Reselect<'a>,
    seen: Seen,
    mark: Mark,
    /// The table of the previous message, if that was a description.
    described: Option<u32>,
    /// The buffer of the current message.
    body: Vec<u8>,
    state: State,
    /// The state that the offsets have.
    saved: State,
    /// Whether the server was a standby at the start, so that its timeline can change.
    is_standby: bool,
    is_silent: bool,
    flushed_at: Instant,
    /// When the next heartbeat is due.
    heartbeat_at: Instant,
}

impl Stream<'_> {
    fn follow(&mut self) -> Result<()> {
        let (mut silence, mut timers_at) = (Duration::ZERO, Instant::now());
        loop {
            let now = Instant::now();
            if now >= timers_at {
                self.run_timers(now, silence)?;
                timers_at = Instant::now() + LINGER;
            }
            let has_stepped = self.backfill.is_due(now, &self.decoder);
            if has_stepped {
                self.step_backfill()?;
            }
            let timeout = match self.decoder.has_records() || !self.reselect.is_empty() {
                _ if has_stepped => Duration::from_millis(1),
                true => LINGER,
                false => TICK,
            };
            if self.link.connection.wait(timeout)? {
                silence = Duration::ZERO;
                self.receive()?;
            } else {
                silence += timeout;
            }
            if self.decoder.is_full() {
                self.flush()?;
            }
        }
    }

    fn receive(&mut self) -> Result<()> {
        let received = self.link.connection.receive()?;
        if received.tag != b'd' {
            let options = &self.settings.connection;
            return Err(Error::retriable(format!(
                "PostgreSQL at {}:{} has ended the stream",
                options.host, options.port
            )));
        }
        let mut body = std::mem::take(&mut self.body);
        body.extend_from_slice(received.body);
        let (lsn, message) = pgoutput::parse(&body)?;
        self.link.received = self.link.received.max(lsn);
        if !self.reselect.hold(&body, &message, &self.decoder) {
            self.handle_held()?;
            self.handle(lsn, message)?;
        } else if self.reselect.is_full() {
            self.handle_held()?;
        }
        body.clear();
        body.shrink_to(BODY_BYTES_KEPT);
        self.body = body;
        Ok(())
    }

    /// Handles the messages that have been waiting for large values.
    fn handle_held(&mut self) -> Result<()> {
        while !self.reselect.is_empty() {
            let mut tick = || self.queue.check_open().and_then(|()| self.link.tick());
            let ready = self.reselect.take(&mut self.sql, &self.decoder, &self.monitor.survey, &mut tick)?;
            for (body, outcome) in ready {
                let (lsn, mut message) = pgoutput::parse(&body)?;
                if let (Message::Change(change), Some(outcome)) = (&mut message, &outcome) {
                    outcome.apply(change);
                }
                self.handle(lsn, message)?;
                if self.decoder.is_full() {
                    self.flush()?;
                }
            }
        }
        Ok(())
    }

    fn handle(&mut self, lsn: Lsn, mut message: Message<'_>) -> Result<()> {
        if let Some(window) = self.backfill.window() {
            window.precede(&message, &mut self.decoder);
        }
        let described = self.described.take();
        match message {
            Message::Begin { xid, .. } => {
                self.backfill.observe_transaction(xid);
                self.overlaps.begin();
            }
            Message::Relation(relation) => {
                self.described = Some(relation.oid);
                return self.catch_up(&relation, described).and_then(|()| self.define(&relation));
            }
            Message::Type => self.described = described,
            Message::Truncate(ref mut oids) => self.truncate(oids)?,
            Message::Change(ref mut change) => {
                self.partitions.observe(change, self.decoder.definition(change.oid));
                self.signals.observe(change);
                self.seen.filter_change(&mut self.sql, &self.monitor.survey, &self.state, &self.decoder, change)?;
                self.overlaps.observe(change);
            }
            // The offset that passes the commit is the first to have the requests.
            Message::Commit { end } if !(self.signals.is_empty() && self.overlaps.is_empty()) => {
                self.apply_requests()?;
                return self.decoder.apply(lsn, Message::Commit { end }, now_nanos());
            }
            Message::Keepalive { wants_reply: true } => {
                self.decoder.apply(lsn, message, now_nanos())?;
                // A server that is shutting down repeats the request at once, until everything is confirmed.
                std::thread::sleep(LINGER);
                return self.link.send_status(false);
            }
            _ => {}
        }
        self.decoder.apply(lsn, message, now_nanos())
    }

    /// The server describes a partition directly after the table under whose name it sends the partition's changes.
    fn catch_up(&mut self, relation: &Relation, described: Option<u32>) -> Result<()> {
        let is_parent =
            |oid: &u32| self.monitor.survey.table(*oid).is_some_and(|it| it.is_captured && it.is_partitioned);
        let parent = described.filter(is_parent);
        if parent.is_some() {
            self.seen.observe_partition(relation.oid);
        } else if !self.settings.captures(&relation.schema, &relation.name)? {
            return Ok(());
        }
        self.survey_transaction(Some((relation, parent.unwrap_or(relation.oid))))
    }

    fn survey_transaction(&mut self, described: Option<(&Relation, u32)>) -> Result<()> {
        let Some(xid) = self.decoder.xid() else { return Ok(()) };
        self.visibility.wait(&mut self.sql, Some(xid))?;
        let mut tick = || self.queue.check_open().and_then(|()| self.link.tick());
        self.monitor.catch_up(&mut self.sql, &mut self.state, described, xid, &mut tick)?;
        self.save_state()
    }

    fn truncate(&mut self, oids: &mut Vec<u32>) -> Result<()> {
        self.partitions.observe_truncation();
        if self.settings.format.skips("t") {
            return Ok(());
        }
        // A survey takes the new files of partitions for a truncation that the stream lacks, until it arrives here.
        if oids.iter().any(|oid| self.monitor.survey.table(*oid).is_some_and(|table| table.is_partitioned)) {
            self.survey_transaction(None)?;
            let xid = self.decoder.xid();
            let is_explained = |it: &Request| it.truncation == xid && it.position.is_none() && oids.contains(&it.oid);
            self.state.requests.retain(|request| xid.is_none() || !is_explained(request));
        }
        self.seen.filter_truncate(&self.monitor.survey, &mut self.state, &self.decoder, oids);
        self.save_state()
    }

    fn define(&mut self, relation: &Relation) -> Result<()> {
        if self.settings.is_signal_table(&relation.schema, &relation.name) {
            self.signals.table = Some(relation.oid);
        }
        self.partitions.define(relation);
        let mut definition = None;
        let previous = self.decoder.definition(relation.oid);
        if self.settings.captures(&relation.schema, &relation.name)? {
            if hiding::needs_survey(&self.monitor.survey, self.settings, relation) {
                hiding::check(&Survey::read(&mut self.sql, self.settings)?, self.settings, &mut self.state)?;
            }
            if self.monitor.survey.table(relation.oid).is_none() {
                audit::check_new_topic(&self.monitor.survey, self.settings, &self.decoder, relation)?;
            }
            let streamed = self.catalog.streamed(&mut self.sql, relation, previous, &self.settings.format)?;
            self.state.add_renames(relation.oid, definition.insert(streamed));
        }
        if previous.zip(definition.as_ref()).is_some_and(|(old, new)| !old.key_names().eq(new.key_names())) {
            let name = format!("{}.{}", relation.schema, relation.name);
            status::report(format!("the key of {name} has other columns now, so its topic keeps rows under old keys"));
        }
        let has_same_key = previous.zip(definition.as_ref()).is_some_and(|(old, new)| old.has_same_key(new));
        if !has_same_key && let Some(window) = self.backfill.window() {
            window.precede_redefinition(relation.oid, &mut self.decoder);
        }
        self.decoder.define(relation.oid, definition)?;
        let mut table = self.decoder.table(relation.oid).filter(|table| table.has_deferrable_key());
        if let Some(name) = table.map(|table| &table.name)
            && !self.settings.snapshot.allows(name)?
        {
            table = None;
        }
        self.overlaps.define(relation.oid, table.map(|table| &table.definition));
        Ok(())
    }

    fn run_timers(&mut self, now: Instant, silence: Duration) -> Result<()> {
        self.queue.check_open()?;
        self.link.tick()?;
        if silence > self.settings.connection.timeout {
            return Err(self.link.connection.timed_out().into());
        }
        if self.is_silent != (silence > SILENCE_REPORTED) {
            self.is_silent = !self.is_silent;
            let text = format!("waiting for {}", self.link.connection.timed_out());
            status::set_delay(if self.is_silent { text } else { String::new() });
        }
        if self.is_silent {
            return Ok(());
        }
        self.guard.check(&mut self.sql)?;
        self.mark.leave(&mut self.sql, self.settings, self.queue)?;
        self.handle_held()?;
        let position = self.decoder.offset().resume;
        if self.state.parts.iter().any(|part| part.end <= position) {
            self.state.parts.retain(|part| part.end > position);
            self.save_state()?;
        }
        // A query to a server that has vanished would block until its timeout, so the server must respond first.
        if now >= self.monitor.due_at && silence <= TICK {
            self.monitor.check(&mut self.sql, &mut self.state)?;
            self.follow_timeline();
            self.save_state()?;
        } else if now >= self.monitor.due_at || self.backfill.window().is_some() {
            self.link.send_status(true)?;
        }
        if let Some(interval) = self.settings.heartbeat_interval.filter(|_| now >= self.heartbeat_at) {
            if let Some(query) = &self.settings.heartbeat_query {
                execute(&mut self.sql, query, "heartbeat.action.query failed")?;
            }
            self.decoder.heartbeat(now_nanos());
            self.heartbeat_at = now + interval;
        }
        let interval = if self.decoder.has_records() { LINGER } else { IDLE_OFFSET_INTERVAL };
        if now >= self.flushed_at + interval { self.flush() } else { Ok(()) }
    }

    /// The stream of a standby continues across a promotion. If the new timeline cannot be read, the next check tries.
    fn follow_timeline(&mut self) {
        if self.is_standby
            && let Ok(mut connection) = session::connect_for_replication(self.settings)
            && let Ok(History { origin, .. }) = History::read(&mut connection, self.settings)
            && self.state.origin.as_ref().is_some_and(|known| known.server_start == origin.server_start)
        {
            self.state.origin = Some(origin);
        }
    }

    fn flush(&mut self) -> Result<()> {
        if let Some(chunk) = self.decoder.take() {
            self.queue.send(chunk, &mut || self.link.tick().and_then(|()| self.guard.check(&mut self.sql)))?;
            self.flushed_at = Instant::now();
        }
        Ok(())
    }

    /// Puts the state into the offsets that follow.
    fn save_state(&mut self) -> Result<()> {
        if self.state != self.saved {
            self.decoder.push(Item::State(self.state.to_fields()?));
            self.saved.clone_from(&self.state);
            self.backfill.review(&self.state);
            self.monitor.show(&self.state);
        }
        Ok(())
    }

    fn apply_requests(&mut self) -> Result<()> {
        if self.signals.requests_snapshot() {
            // The signal may name a table that its own transaction has created.
            self.visibility.wait(&mut self.sql, self.decoder.xid())?;
            self.monitor.check(&mut self.sql, &mut self.state)?;
        }
        self.overlaps.apply(&mut self.state.requests);
        self.signals.apply(&self.monitor.survey, self.settings, &mut self.state);
        self.save_state()
    }

    fn step_backfill(&mut self) -> Result<()> {
        if self.backfill.finish_chunk(&mut self.decoder, &mut self.state) {
            self.save_state()?;
        }
        self.flush()?;
        let mut tick = |guard: Option<&mut Guard<'_>>| {
            self.queue.check_open()?;
            self.link.tick()?;
            match guard {
                Some(guard) => guard.check(&mut self.sql),
                None => self.guard.check(&mut self.sql),
            }
        };
        self.backfill.step(&self.monitor.survey, &mut self.state, self.decoder.offset(), &mut tick)?;
        self.save_state()
    }
}
