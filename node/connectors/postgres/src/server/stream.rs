//! Follows the replication stream, and confirms to the server what the worker has stored.

use std::time::{Duration, Instant};

use tidelog_postgres_client::{Connection, quote_identifier};
use tidelog_sdk::{Error, Result};

use super::catalog::Catalog;
use super::publication;
use super::reselect;
use super::session::{self, execute, now_nanos, scalar};
use super::signals::Signals;
use super::snapshot::{self, Snapshot};
use super::visibility::Visibility;
use crate::events::Decoder;
use crate::offset::{Lsn, Offset};
use crate::pgoutput::{self, Cell, Message};
use crate::queue::{Queue, TICK};
use crate::settings::Settings;

/// How long a record waits for others to share its chunk.
const LINGER: Duration = Duration::from_millis(10);
/// The interval between offsets that follow no record.
const IDLE_OFFSET_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between searches for new tables that the publication lacks.
const PUBLICATION_INTERVAL: Duration = Duration::from_secs(60);
/// After this time without a response to status updates, the task's status reports the silence.
const SILENCE_REPORTED: Duration = Duration::from_secs(30);

pub(super) fn run(
    settings: &Settings,
    connection: Connection,
    queue: &Queue,
    offset: Offset,
    is_resuming: bool,
) -> Result<()> {
    let now = Instant::now();
    let mut stream = Stream {
        settings,
        queue,
        sql: session::connect(settings)?,
        link: Link::start(settings, connection, queue, offset.resume)?,
        catalog: Catalog::default(),
        decoder: Decoder::new(settings, offset, is_resuming),
        signals: Signals::default(),
        visibility: Visibility::default(),
        status: None,
        flushed_at: now,
        heartbeat_at: now,
        publication_at: now,
    };
    let result = stream.follow();
    // If this last confirmation fails, the next attempt sends it.
    let _ = stream.link.send_status(false);
    result
}

/// The replication connection, which the server closes unless it gets status updates.
struct Link<'a> {
    connection: Connection,
    queue: &'a Queue,
    advances_slot: bool,
    interval: Duration,
    received: Lsn,
    confirmed: Lsn,
    reply_requested_at: Instant,
}

impl<'a> Link<'a> {
    fn start(settings: &Settings, mut connection: Connection, queue: &'a Queue, from: Lsn) -> Result<Self> {
        let limit =
            scalar(&mut connection, "SELECT nullif(setting, '0') FROM pg_settings WHERE name = 'wal_sender_timeout'")?;
        let limit = limit.and_then(|millis| millis.parse().ok()).map_or(Duration::MAX, Duration::from_millis);
        let interval =
            settings.slot.status_interval.min(limit.min(settings.connection.timeout).min(SILENCE_REPORTED) / 3);
        // The strings of replication commands have no backslash escapes.
        let publication = quote_identifier(&settings.publication.name).replace('\'', "''");
        let messages = if connection.server_version() >= 14 { ", messages 'true'" } else { "" };
        let origin = if settings.slot.omits_replicated_changes { ", origin 'none'" } else { "" };
        let options = format!("proto_version '1', publication_names '{publication}'{messages}{origin}");
        let slot = quote_identifier(&settings.slot.name);
        connection.send_query(&format!("START_REPLICATION SLOT {slot} LOGICAL {from} ({options})"))?;
        if connection.receive()?.tag != b'W' {
            return Err(tidelog_postgres_client::Error::malformed().into());
        }
        tidelog_sdk::info(format!("streaming from slot {slot} at {from}"));
        let (advances_slot, reply_requested_at) = (settings.slot.is_advanced, Instant::now());
        Ok(Self { connection, queue, advances_slot, interval, received: from, confirmed: Lsn(0), reply_requested_at })
    }

    fn tick(&mut self) -> Result<()> {
        if self.reply_requested_at.elapsed() >= self.interval {
            self.reply_requested_at = Instant::now();
            return self.send_status(true);
        }
        if self.advances_slot && self.queue.stored() > self.confirmed { self.send_status(false) } else { Ok(()) }
    }

    fn send_status(&mut self, wants_reply: bool) -> Result<()> {
        if self.advances_slot {
            self.confirmed = self.queue.stored();
        }
        let update = pgoutput::status_update(self.received, self.confirmed, now_nanos() / 1000, wants_reply);
        Ok(self.connection.send(&update)?)
    }
}

struct Stream<'a> {
    settings: &'a Settings,
    queue: &'a Queue,
    link: Link<'a>,
    /// A second session, because the first accepts no queries while it streams.
    sql: Connection,
    catalog: Catalog,
    decoder: Decoder<'a>,
    signals: Signals,
    visibility: Visibility,
    /// The text in the task's status, unless a snapshot has replaced it.
    status: Option<String>,
    flushed_at: Instant,
    /// When the next heartbeat and the next check of the publication are due.
    heartbeat_at: Instant,
    publication_at: Instant,
}

impl Stream<'_> {
    fn follow(&mut self) -> Result<()> {
        let (mut silence, mut timers_at) = (Duration::ZERO, Instant::now());
        loop {
            let timeout = if self.decoder.has_records() { LINGER } else { TICK };
            if self.link.connection.wait(timeout)? {
                silence = Duration::ZERO;
                self.receive()?;
            } else {
                silence += timeout;
            }
            if self.decoder.is_full() {
                self.flush()?;
            }
            let now = Instant::now();
            if now >= timers_at {
                self.run_timers(now, silence)?;
                timers_at = Instant::now() + LINGER;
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
        let reselected;
        let (lsn, mut message) = pgoutput::parse(received.body)?;
        self.link.received = self.link.received.max(lsn);
        match message {
            Message::Relation(ref relation) => {
                if self.settings.is_signal_table(&relation.schema, &relation.name) {
                    self.signals.table = Some(relation.oid);
                }
                let describe = || {
                    self.visibility.wait(&mut self.sql, self.decoder.xid())?;
                    self.catalog.streamed(&mut self.sql, relation, self.decoder.definition(relation.oid))
                };
                let definition =
                    self.settings.captures(&relation.schema, &relation.name)?.then(describe).transpose()?;
                self.decoder.define(relation.oid, definition)?;
            }
            Message::Change(ref mut change) if change.is_update && self.settings.reselects => {
                reselected = reselect::read(&mut self.visibility, &mut self.sql, &self.decoder, change)?;
                if let Some(new) = &mut change.new {
                    for (index, value) in &reselected {
                        new[*index] = value.as_ref().map_or(Cell::Null, |text| Cell::Text(text.as_bytes()));
                    }
                }
            }
            Message::Change(ref change) => self.signals.observe(change),
            // The offset passes the commit only after the snapshot, so a restart finds the request again.
            Message::Commit { end } if !self.signals.requests.is_empty() => {
                self.take_requested_snapshot()?;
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

    fn run_timers(&mut self, now: Instant, silence: Duration) -> Result<()> {
        self.queue.check_open()?;
        self.link.tick()?;
        if silence > self.settings.connection.timeout {
            return Err(self.link.connection.timed_out().into());
        } else if silence > SILENCE_REPORTED {
            self.show(format!("waiting for {}", self.link.connection.timed_out()));
            self.publication_at = now;
            return Ok(());
        }
        if now >= self.publication_at && silence.is_zero() || self.status.is_none() {
            let warning = publication::warning(&mut self.sql, self.settings)?;
            self.show(warning);
            self.publication_at = Instant::now() + PUBLICATION_INTERVAL;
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

    fn show(&mut self, warning: String) {
        if self.status.as_ref() != Some(&warning) {
            if !warning.is_empty() {
                tidelog_sdk::warn(&warning);
            }
            tidelog_sdk::progress(self.status.insert(warning));
        }
    }

    fn flush(&mut self) -> Result<()> {
        if let Some(chunk) = self.decoder.take() {
            self.queue.send(chunk, &mut || self.link.tick())?;
            self.flushed_at = Instant::now();
        }
        Ok(())
    }

    fn take_requested_snapshot(&mut self) -> Result<()> {
        self.flush()?;
        let (requests, offset) = (std::mem::take(&mut self.signals.requests), self.decoder.offset());
        while session::is_running(&mut self.sql, self.decoder.xid().unwrap_or(0))? {
            self.queue.check_open()?;
            self.link.tick()?;
            std::thread::sleep(TICK);
        }
        self.sql.query(snapshot::BEGIN)?;
        Snapshot::new(self.settings, &mut self.sql, self.queue, offset, &mut || self.link.tick())?
            .run(|name| requests.iter().try_fold(false, |found, tables| Ok(found || tables.matches(name)?)))?;
        self.status = None;
        Ok(self.sql.query("COMMIT").map(drop)?)
    }
}
