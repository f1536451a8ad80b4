//! The event loop of the driver's thread.

use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use crate::driver::{Driver, Ended, Machine};
use crate::host::Receiver;
use crate::inbox::Message;

/// Runs the driver on the current thread until the broker stops.
pub(crate) fn drive<M: Machine>(mut driver: Driver<M>, inbox: &Receiver<Message>) -> Ended {
    let mut ended = driver.start();
    let mut messages_until = Instant::now();
    let ended = loop {
        if let Some(ended) = ended {
            break ended;
        }
        let message = next(inbox, driver.time_until_alarm(), messages_until);
        let (alarm, started) = (message.is_none(), Instant::now());
        ended = driver.handle(message);
        if alarm {
            messages_until = Instant::now() + started.elapsed();
        }
    };
    let (disk, compute) = driver.finish();
    if ended.is_orderly() {
        disk.finish();
    } else {
        disk.abandon();
    }
    compute.finish();
    ended
}

/// Returns the next message, or `None` if the alarm fires first.
///
/// A due alarm normally takes priority, so that a busy inbox cannot delay it. Until `messages_until`, queued messages
/// take priority instead, so that an alarm that is always due cannot starve them.
fn next(inbox: &Receiver<Message>, wait: Option<Duration>, messages_until: Instant) -> Option<Message> {
    let inbox_open = "the server keeps the inbox open while the driver runs";
    match wait {
        None => Some(inbox.recv().expect(inbox_open)),
        Some(Duration::ZERO) if Instant::now() < messages_until => inbox.try_recv().ok(),
        Some(Duration::ZERO) => None,
        Some(wait) => match inbox.recv_timeout(wait) {
            Ok(message) => Some(message),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => panic!("{inbox_open}"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::channel;

    #[test]
    fn overdue_alarm_does_not_starve_messages() {
        let (sender, inbox) = channel();
        sender.send(Message::Kill).expect("the inbox is open");
        let now = Instant::now();
        assert!(next(&inbox, Some(Duration::ZERO), now).is_none(), "a due alarm takes priority");
        let later = now + Duration::from_secs(3600);
        assert!(matches!(next(&inbox, Some(Duration::ZERO), later), Some(Message::Kill)));
        assert!(next(&inbox, Some(Duration::ZERO), later).is_none(), "the inbox is empty");
    }
}
