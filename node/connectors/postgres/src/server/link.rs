//! The replication connection, which the server closes unless it gets status updates.

use std::time::{Duration, Instant};

use tidelog_postgres_client::{Connection, quote_identifier};
use tidelog_sdk::Result;

use super::origin::plugin_options;
use super::session::{now_nanos, scalar};
use crate::offset::Lsn;
use crate::pgoutput;
use crate::queue::Queue;
use crate::settings::Settings;

/// After this time without a response to status updates, the task's status reports the silence.
pub(super) const SILENCE_REPORTED: Duration = Duration::from_secs(30);

pub(super) struct Link<'a> {
    pub connection: Connection,
    queue: &'a Queue,
    advances_slot: bool,
    interval: Duration,
    pub received: Lsn,
    confirmed: Lsn,
    reply_requested_at: Instant,
}

impl<'a> Link<'a> {
    pub(super) fn start(settings: &Settings, mut connection: Connection, queue: &'a Queue, from: Lsn) -> Result<Self> {
        let limit =
            scalar(&mut connection, "SELECT nullif(setting, '0') FROM pg_settings WHERE name = 'wal_sender_timeout'")?;
        let limit = limit.and_then(|millis| millis.parse().ok()).map_or(Duration::MAX, Duration::from_millis);
        let interval =
            settings.slot.status_interval.min(limit.min(settings.connection.timeout).min(SILENCE_REPORTED) / 3);
        // The strings of replication commands have no backslash escapes.
        let option = |[name, value]: [String; 2]| format!("{name} '{}'", value.replace('\'', "''"));
        let options = plugin_options(&connection, settings).into_iter().map(option).collect::<Vec<_>>().join(", ");
        let slot = quote_identifier(&settings.slot.name);
        connection.send_query(&format!("START_REPLICATION SLOT {slot} LOGICAL {from} ({options})"))?;
        if connection.receive()?.tag != b'W' {
            return Err(tidelog_postgres_client::Error::malformed().into());
        }
        tidelog_sdk::info(format!("streaming from slot {slot} at {from}"));
        let advances_slot = settings.slot.is_advanced;
        let reply_requested_at = Instant::now();
        Ok(Self { connection, queue, advances_slot, interval, received: from, confirmed: Lsn(0), reply_requested_at })
    }

    pub(super) fn tick(&mut self) -> Result<()> {
        if self.reply_requested_at.elapsed() >= self.interval {
            self.reply_requested_at = Instant::now();
            return self.send_status(true);
        }
        if self.advances_slot && self.queue.stored() > self.confirmed { self.send_status(false) } else { Ok(()) }
    }

    pub(super) fn send_status(&mut self, wants_reply: bool) -> Result<()> {
        if self.advances_slot {
            self.confirmed = self.queue.stored();
        }
        let update = pgoutput::status_update(self.received, self.confirmed, now_nanos() / 1000, wants_reply);
        Ok(self.connection.send(&update)?)
    }
}
