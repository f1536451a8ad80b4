//! Appends the queued entries to the audit file. Each write opens the file again, so rotating it needs no signal.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde_json::json;
use tidelog_service::{info, warn};

use super::queue::AuditQueue;
use crate::limits::DRAIN_TIMEOUT;
use crate::metrics::ClientCounters;

const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The thread that writes the file. Dropping this value writes the last entries.
#[derive(Debug)]
pub(crate) struct AuditFile {
    pub(crate) queue: Arc<AuditQueue>,
    /// Stops the thread, which drops the message after its last write.
    stop: Sender<Sender<()>>,
}

impl AuditFile {
    /// Fails if the file cannot be opened, unless the cause is a full disk.
    pub(crate) fn start(path: &Path, counters: Arc<ClientCounters>) -> Result<Self, String> {
        let failed = |error| {
            format!("could not open tidelog.audit.file {} ({error}): choose a writable directory", path.display())
        };
        if let Err(error) = open(path)
            && error.kind() != io::ErrorKind::StorageFull
        {
            return Err(failed(error));
        }
        let queue = Arc::<AuditQueue>::default();
        let mut writer = Writer { path: path.to_owned(), queue: Arc::clone(&queue), counters, lost: 0 };
        let (stop, stopped) = channel();
        let run = move || {
            loop {
                let signal = stopped.recv_timeout(WRITE_INTERVAL);
                writer.write();
                if !matches!(signal, Err(RecvTimeoutError::Timeout)) {
                    break;
                }
            }
        };
        std::thread::Builder::new().name("audit".to_owned()).spawn(run).map_err(failed)?;
        Ok(Self { queue, stop })
    }
}

impl Drop for AuditFile {
    fn drop(&mut self) {
        let (done, written) = channel();
        if self.stop.send(done).is_ok() {
            // A file that blocks must not keep the node from exiting.
            let _ = written.recv_timeout(DRAIN_TIMEOUT);
        }
    }
}

struct Writer {
    path: PathBuf,
    queue: Arc<AuditQueue>,
    counters: Arc<ClientCounters>,
    /// The events lost since the last successful write.
    lost: u64,
}

impl Writer {
    fn write(&mut self) {
        let batch = self.queue.take();
        self.counters.audit_dropped.fetch_add(batch.dropped, Ordering::Relaxed);
        let dropped = self.lost + batch.dropped;
        let mut text: String = batch.lines.iter().map(|line| json_line(line.time, &line.entry, line.count)).collect();
        if dropped > 0 {
            text += &json_line(SystemTime::now(), json!({"event": "dropped"}), dropped);
        }
        if text.is_empty() {
            return;
        }
        let file = self.path.display();
        match append(&self.path, &text) {
            Ok(()) if self.lost == 0 => {}
            Ok(()) => {
                info!(%file, dropped, "writing the audit log again");
                self.lost = 0;
            }
            Err(error) => {
                if self.lost == 0 {
                    warn!(%file, %error, "cannot write the audit log; its entries are dropped until this is fixed");
                }
                let events = batch.lines.iter().map(|line| line.count).sum();
                self.counters.audit_dropped.fetch_add(events, Ordering::Relaxed);
                self.lost = dropped + events;
            }
        }
    }
}

fn json_line(time: SystemTime, entry: impl Serialize, count: u64) -> String {
    #[derive(Serialize)]
    struct Line<T> {
        time: String,
        #[serde(flatten)]
        entry: T,
        count: u64,
    }
    let time = format!("{:.3}", jiff::Timestamp::try_from(time).unwrap_or_default());
    let json = serde_json::to_string(&Line { time, entry, count }).expect("an entry is a map of strings");
    // JSON allows characters that terminals interpret, or that some readers take for the end of a line.
    let mut line = String::with_capacity(json.len() + 1);
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => line.push(byte.into()),
            _ => line += &format!("\\u{unit:04x}"),
        }
    }
    line + "\n"
}

fn append(path: &Path, text: &str) -> io::Result<()> {
    let mut file = open(path)?;
    let length = file.metadata()?.len();
    file.write_all(text.as_bytes()).inspect_err(|_| {
        // Removes a partial line. That fails for a pipe or an append-only file.
        let _ = file.set_len(length);
    })
}

fn open(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(path)
}
