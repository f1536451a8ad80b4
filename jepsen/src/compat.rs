//! Deprecated names of released methods.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;

use crate::context::{Context, Notes};
use crate::members::Members;
use crate::python::{Client, RpcClient};
use crate::verdict::Report;

impl Client {
    #[doc(hidden)]
    #[deprecated(note = "use `send`")]
    pub fn say(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.send(message)
    }
}

impl RpcClient {
    #[doc(hidden)]
    #[deprecated(note = "use `request`")]
    pub fn ask(&mut self, message: &Value, timeout: Duration) -> Result<Result<Value, String>, String> {
        self.request(message, timeout)
    }
}

impl Members {
    #[doc(hidden)]
    #[deprecated(note = "use `run_slot`")]
    pub fn take_turns(&self, context: &Arc<Context>, slot: u64) -> Result<(), String> {
        self.run_slot(context, slot)
    }
}

impl Report {
    #[doc(hidden)]
    #[deprecated(note = "use `add_notes`")]
    pub fn noticed(&mut self, notes: Notes) {
        self.add_notes(notes);
    }
}
