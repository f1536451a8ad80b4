//! The reason codes of MQTT 5 (section 2.4), and what a task does about each.

use std::fmt;

use tidelog_sdk::Error;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reason(pub(crate) u8);

/// What must change before a refused request can succeed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    Server,
    Config,
    Message,
}

impl Reason {
    pub(crate) const NO_SUBSCRIBERS: Self = Self(0x10);
    pub(crate) const UNSUPPORTED_VERSION: Self = Self(0x84);

    /// Translates the return codes of MQTT 3.1.1, which an older server also sends to an MQTT 5 client.
    pub(crate) fn of_connack(code: u8) -> Self {
        Self([0, 0x84, 0x85, 0x88, 0x86, 0x87].get(usize::from(code)).copied().unwrap_or(code | 0x80))
    }

    pub(crate) fn is_success(self) -> bool {
        self.0 < 0x80
    }

    pub(crate) fn fault(self) -> Fault {
        self.meaning().1
    }

    /// Returns the error that ends the task's attempt.
    pub(crate) fn error(self, context: impl fmt::Display) -> Error {
        if self.fault() == Fault::Server { Error::retriable(self) } else { Error::config(self) }.context(context)
    }

    fn meaning(self) -> (&'static str, Fault) {
        match self.0 {
            0x81 | 0x82 => ("protocol error", Fault::Server),
            0x84 => ("unsupported protocol version", Fault::Config),
            0x85 => ("invalid client id: set mqtt.client.id", Fault::Config),
            0x86 => ("wrong user name or password", Fault::Config),
            0x87 | 0x8a | 0x8c => ("not authorized", Fault::Config),
            0x88 | 0x89 | 0x8b => ("the server is busy or unavailable", Fault::Server),
            0x8d => ("keep-alive timeout", Fault::Server),
            0x8e => ("another client has connected with the same client id", Fault::Server),
            0x8f => ("invalid topic filter", Fault::Config),
            0x90 => ("invalid topic name", Fault::Message),
            0x93 | 0x96 | 0x97 | 0x9f => ("quota exceeded", Fault::Server),
            0x95 => ("the message is too large", Fault::Message),
            0x98 => ("administrative action", Fault::Server),
            0x99 => ("invalid payload format", Fault::Message),
            0x9a => ("retained messages are not supported", Fault::Config),
            0x9b => ("the QoS is not supported", Fault::Config),
            0x9c | 0x9d => ("use another server", Fault::Server),
            0x9e => ("shared subscriptions are not supported", Fault::Config),
            0xa2 => ("wildcards are not supported", Fault::Config),
            _ => ("see the server's log", Fault::Server),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (reason code {:#04x})", self.meaning().0, self.0)
    }
}
