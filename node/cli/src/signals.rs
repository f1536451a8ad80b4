//! Stop signals (SIGINT, SIGTERM, SIGHUP). The first requests a graceful shutdown, and the second exits immediately.

use std::future::Future;
use std::io;
use std::pin::pin;

use tokio::signal::unix::{Signal, SignalKind, signal};

use tidelog_server::server::is_hangup_ignored;

/// The status that a shell reports for a process killed by SIGINT.
pub(super) const EXIT_INTERRUPTED: i32 = 130;

/// Handlers for the stop signals. Once they are installed, those signals no longer kill the process.
#[derive(Debug)]
pub(super) struct Signals {
    signals: Vec<Signal>,
    received: bool,
}

impl Signals {
    pub(super) fn new() -> io::Result<Self> {
        let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
        if !is_hangup_ignored() {
            kinds.push(SignalKind::hangup());
        }
        let signals = kinds.into_iter().map(signal).collect::<io::Result<_>>()?;
        Ok(Self { signals, received: false })
    }

    /// Whether a stop signal was received.
    pub(super) fn received(&self) -> bool {
        self.received
    }

    /// Waits for a stop signal. Exits the process if it is the second one.
    pub(super) async fn next(&mut self) {
        std::future::poll_fn(|context| {
            let mut any = false;
            for signal in &mut self.signals {
                any |= signal.poll_recv(context).is_ready();
            }
            if any { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
        })
        .await;
        if self.received {
            std::process::exit(EXIT_INTERRUPTED);
        }
        self.received = true;
    }

    /// Runs `work` to completion. A first signal in the meantime is only recorded.
    pub(super) async fn run_to_completion<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = self.next() => {}
            }
        }
    }
}
