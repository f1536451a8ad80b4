//! Sends the requests of a browser, with the pauses of `node/console/src/assets/console.js`.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tidelog_benches::http;

/// A page, and the shortest and longest pause between its requests in seconds.
pub(crate) type Tab = (&'static str, u64, u64);

/// A live tail of the producers' topic, and the list of topics, which makes the console sample every partition.
pub(crate) const TABS: [Tab; 2] = [("/topic?name=busy&live=1", 1, 10), ("/topics", 5, 30)];
const IDLE_FACTOR: u32 = 100;

/// The address of the console.
#[derive(Clone, Copy)]
pub(crate) struct Browser(pub(crate) SocketAddr);

impl Browser {
    /// Loads a page that must contain `expected`, and returns it with the time taken. Posts `form` unless it is empty.
    pub(crate) fn load(self, path: &str, form: &str, expected: &str) -> io::Result<(String, Duration)> {
        let (started, method) = (Instant::now(), if form.is_empty() { "GET" } else { "POST" });
        let page = http::request(self.0, method, path, form)?;
        let elapsed = started.elapsed();
        if !page.contains(expected) {
            return Err(io::Error::other(format!("unexpected response for {path}: {page:.5000}")));
        }
        Ok((page, elapsed))
    }

    /// Keeps a page up to date until `until`. Returns the total time of its requests.
    pub(crate) fn keep_open(self, (path, shortest, longest): Tab, until: Instant) -> io::Result<Duration> {
        let (mut path, mut busy) = (path.to_owned(), Duration::ZERO);
        while Instant::now() < until {
            let (page, elapsed) = self.load(&path, "", "")?;
            busy += elapsed;
            if let Some(next) = page.split_once("id=\"next\" href=\"").and_then(|(_, rest)| rest.split('"').next()) {
                path = next.replace("&amp;", "&");
            }
            let pause = (elapsed * IDLE_FACTOR).clamp(Duration::from_secs(shortest), Duration::from_secs(longest));
            std::thread::sleep(pause.min(until.saturating_duration_since(Instant::now())));
        }
        Ok(busy)
    }
}
