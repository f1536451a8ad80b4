//! A node process with a console, and an HTTP client for it.

use std::net::SocketAddr;

use tidelog_testkit::{exchange, free_address};

use crate::common::worker::Worker;

/// A name with the special characters of HTML and of URLs.
pub(super) const HOSTILE: &str = "<b>&\"x#?%41";
pub(super) const HOSTILE_HTML: &str = "&lt;b&gt;&amp;&quot;x#?%41";

pub(super) struct Console {
    pub(super) node: Worker,
    pub(super) address: SocketAddr,
}

#[derive(Debug)]
pub(crate) struct Page {
    pub(super) code: u16,
    /// The head and the body.
    pub(crate) text: String,
}

impl Console {
    pub(super) fn start(flags: &[&str]) -> Self {
        Self::start_on(Worker::new(""), flags)
    }

    pub(super) fn start_on(mut node: Worker, flags: &[&str]) -> Self {
        let address = free_address();
        node.start(&[&[format!("--admin-listen={address}").as_str()], flags].concat());
        Self { node, address }
    }

    /// Runs a client command, which must succeed, and returns its output.
    pub(super) fn run(&self, line: &str, stdin: &str) -> String {
        let line = format!("{line} --bootstrap-server={}", self.node.broker);
        let output = self.node.run(&line.split(' ').collect::<Vec<_>>(), stdin.as_bytes());
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    pub(super) fn get(&self, path: &str) -> Page {
        request(self.address, &format!("GET {path}"), "", "")
    }

    pub(super) fn post(&self, path: &str, form: &str) -> Page {
        request(self.address, &format!("POST {path}"), "", form)
    }
}

/// Sends a request such as `GET /`. Each of `headers` ends with CRLF.
pub(crate) fn request(address: SocketAddr, line: &str, headers: &str, body: &str) -> Page {
    let length = if body.is_empty() { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
    let text = exchange(address, &format!("{line} HTTP/1.0\r\n{headers}{length}\r\n{body}")).expect("it responds");
    Page { code: text.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status code"), text }
}

impl Page {
    pub(crate) fn check(self, code: u16, text: &str) -> Result<Self, String> {
        let matches = self.code == code && self.text.contains(text);
        if matches { Ok(self) } else { Err(format!("expected {code} with {text:?}: {:.9000}", self.text)) }
    }

    #[track_caller]
    pub(crate) fn shows(self, code: u16, text: &str) -> Self {
        self.check(code, text).expect("the page is as expected")
    }

    /// Returns each text that stands between the two markers.
    pub(super) fn between(&self, start: &str, end: &str) -> Vec<String> {
        let found = self.text.split(start).skip(1).filter_map(|rest| rest.split(end).next());
        found.map(|text| text.replace("&amp;", "&")).collect()
    }

    pub(super) fn next(&self) -> Option<String> {
        self.between("id=\"next\" href=\"", "\"").pop()
    }
}
