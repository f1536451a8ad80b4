//! Ends the attempt when its connections keep the server or the application from working.
//!
//! A server that shuts down waits until its replication clients have confirmed everything or have gone, and a snapshot
//! holds a lock and old row versions. Both can last for as long as Kafka is unavailable.

use std::time::{Duration, Instant};

use tidelog_connectors_common::status;
use tidelog_postgres_client::Connection;
use tidelog_sdk::{Error, Result};

use super::session::scalar;
use crate::queue::Queue;
use crate::settings::Settings;

const INTERVAL: Duration = Duration::from_secs(1);
/// A smart shutdown ends no session, so only a new connection notices it.
const LOGIN_INTERVAL: Duration = Duration::from_secs(20);
const CANNOT_CONNECT_NOW: &str = "57P03";
/// How long another session may wait for a snapshot's lock. The application's queries queue up behind that session.
const BLOCKING_MAX: Duration = Duration::from_secs(3);
const STALL_REPORTED: Duration = Duration::from_secs(30);
/// How long a snapshot keeps its transaction open while Kafka takes no records.
const SNAPSHOT_STALL_MAX: Duration = Duration::from_secs(600);

pub(super) struct Guard<'a> {
    settings: &'a Settings,
    queue: &'a Queue,
    /// The server's process that runs a snapshot.
    snapshot_pid: Option<u32>,
    check_at: Instant,
    login_at: Instant,
    blocking_since: Option<Instant>,
    is_stalled: bool,
}

impl<'a> Guard<'a> {
    pub(super) fn new(settings: &'a Settings, queue: &'a Queue) -> Self {
        let now = Instant::now();
        Self {
            settings,
            queue,
            snapshot_pid: None,
            check_at: now + INTERVAL,
            login_at: now + LOGIN_INTERVAL,
            blocking_since: None,
            is_stalled: false,
        }
    }

    /// Also watches the snapshot that is about to run on `connection`.
    pub(super) fn for_snapshot(settings: &'a Settings, queue: &'a Queue, connection: &mut Connection) -> Result<Self> {
        let snapshot_pid = scalar(connection, "SELECT pg_backend_pid()")?.and_then(|pid| pid.parse().ok());
        Ok(Self { snapshot_pid, ..Self::new(settings, queue) })
    }

    /// Takes an idle session. It is cheap enough to be called for each chunk.
    pub(super) fn check(&mut self, idle: &mut Connection) -> Result<()> {
        let now = Instant::now();
        if now < self.check_at {
            return Ok(());
        }
        self.check_at = now + INTERVAL;
        self.check_shutdown(idle, now)?;
        let stall = self.queue.stall();
        if self.is_stalled != (stall >= STALL_REPORTED) {
            self.is_stalled = !self.is_stalled;
            let text = "waiting for Kafka to take records, while the server retains its log";
            status::set_delay(if self.is_stalled { text.to_owned() } else { String::new() });
        }
        let Some(pid) = self.snapshot_pid else { return Ok(()) };
        if stall >= SNAPSHOT_STALL_MAX {
            return Err(Error::retriable("the snapshot has ended its transaction, because Kafka takes no records"));
        }
        if self.settings.snapshot.lock_timeout.is_some() { Ok(()) } else { self.check_blocking(idle, pid, now) }
    }

    fn check_shutdown(&mut self, idle: &mut Connection, now: Instant) -> Result<()> {
        // A fast shutdown ends ordinary sessions first, with an error message.
        if idle.wait(Duration::from_millis(1))? {
            idle.receive()?;
        }
        if now >= self.login_at {
            self.login_at = now + LOGIN_INTERVAL;
            let mut options = self.settings.connection.clone();
            options.connect_timeout = INTERVAL;
            if let Some(error) = Connection::connect(&options).err().filter(|it| it.code() == Some(CANNOT_CONNECT_NOW))
            {
                return Err(error.into());
            }
        }
        Ok(())
    }

    fn check_blocking(&mut self, idle: &mut Connection, pid: u32, now: Instant) -> Result<()> {
        let sql = format!(
            "SELECT relation::regclass FROM pg_locks
            WHERE CASE WHEN NOT granted AND locktype = 'relation' THEN {pid} = ANY(pg_blocking_pids(pid)) END"
        );
        let Some(table) = scalar(idle, &sql)? else {
            self.blocking_since = None;
            return Ok(());
        };
        if now < *self.blocking_since.get_or_insert(now) + BLOCKING_MAX {
            return Ok(());
        }
        // The session holds its lock until it notices that the connection is closed. A cancel is faster.
        let _ = idle.query(&format!("SELECT pg_cancel_backend({pid})"));
        Err(Error::retriable(format!(
            "the snapshot is interrupted, because another session needs an exclusive lock on {table}. With \
             snapshot.locking.mode=shared, that session would wait"
        )))
    }
}
