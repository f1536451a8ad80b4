//! The stop signals of `tidelog produce`. The first one ends the input, and the command still writes the lines that it
//! was given. Another one gives them up, and says so.
//!
//! A thread watches the signals, because the command may be waiting for a broker to start when they arrive.

use std::io::{self, PipeReader, PipeWriter, Read as _};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::low_level::{emulate_default_handler, pipe};
use tidelog_server::server::is_hangup_ignored;

use crate::log;

/// Signals within this time count as one, because `timeout` and a closing terminal each send two.
const REPEAT_WINDOW: Duration = Duration::from_millis(300);

/// What the reader, the producer and the watcher of the signals share.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) read: AtomicU64,
    /// The lines that were acknowledged, or that hold no record.
    pub(super) done: AtomicU64,
    pub(super) has_input_ended: AtomicBool,
    /// The latest stop signal, or 0.
    signal: Arc<AtomicUsize>,
}

impl Progress {
    pub(super) fn is_stopped(&self) -> bool {
        self.signal.load(SeqCst) != 0
    }

    pub(super) fn unwritten(&self) -> u64 {
        self.read.load(SeqCst).saturating_sub(self.done.load(SeqCst))
    }

    /// Ends the process as the signal would have, so that a shell also stops its loop.
    pub(super) fn exit(&self) -> ! {
        let signal = i32::try_from(self.signal.load(SeqCst)).unwrap_or(SIGINT);
        // The first process of a container is immune to its own signals.
        if std::process::id() != 1 {
            let _ = emulate_default_handler(signal);
        }
        std::process::exit(128 + signal)
    }
}

/// Catches the stop signals. The returned pipe is closed at the first one.
pub(super) fn watch(progress: &Arc<Progress>) -> io::Result<PipeReader> {
    let (stopped, running) = io::pipe()?;
    let (signals, notifier) = UnixStream::pair()?;
    for signal in [SIGINT, SIGTERM].into_iter().chain((!is_hangup_ignored()).then_some(SIGHUP)) {
        signal_hook::flag::register_usize(signal, Arc::clone(&progress.signal), signal.unsigned_abs() as usize)?;
        pipe::register(signal, notifier.try_clone()?)?;
    }
    let progress = Arc::clone(progress);
    std::thread::Builder::new().spawn(move || respond(signals, running, &progress))?;
    Ok(stopped)
}

fn respond(mut signals: UnixStream, running: PipeWriter, progress: &Progress) -> io::Result<()> {
    signals.read_exact(&mut [0])?;
    drop(running);
    std::thread::sleep(REPEAT_WINDOW);
    if progress.has_input_ended.load(SeqCst) && progress.read.load(SeqCst) == 0 {
        progress.exit();
    }
    signals.set_nonblocking(true)?;
    // This fails once the repeated signals are used up.
    let _ = signals.read_to_end(&mut Vec::new());
    signals.set_nonblocking(false)?;
    let count = progress.unwritten();
    log::report_notice(&format!("waiting to write {count} more record(s): press Ctrl-C again to give them up"));
    signals.read_exact(&mut [0])?;
    log::report_error(&format!("stopped, so {} record(s) may not have been written", progress.unwritten()));
    progress.exit()
}
