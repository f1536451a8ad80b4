//! Produces the records of a body while it arrives. It stops reading while the brokers or the caller fall behind.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_proxy::{BODY_BYTES_MAX, RecordStream};
use tidelog_service::http::Request;
use tokio::sync::mpsc;

use super::driver::Handle;
use crate::gate::run_parser;
use crate::{Gate, Login, Reservation};

/// How much is read while a call runs. Only a larger record makes a stream hold more.
const READ_AHEAD_BYTES: usize = 128 * 1024;

pub(super) struct Streaming {
    request: Request,
    login: Arc<Login>,
    records: RecordStream,
    memory: Reservation,
}

impl Streaming {
    pub(super) fn new(request: Request, login: Arc<Login>, records: RecordStream) -> Self {
        Self { request, login, records, memory: Reservation::default() }
    }

    /// Reads the next chunk. Cancel safe.
    pub(super) async fn read(&mut self, gate: &Gate) {
        if self.records.buffered_bytes() >= READ_AHEAD_BYTES && self.memory.is_empty() {
            self.memory = gate.reserve(BODY_BYTES_MAX).await;
        }
        match self.request.read_chunk().await {
            Ok(Some(chunk)) => self.records.push(&chunk),
            Ok(None) => self.records.end(None),
            Err(error) => self.records.end(Some(&error.to_string())),
        }
    }

    pub(super) async fn run(mut self, gate: &Gate, handle: &Handle, results: mpsc::Sender<io::Result<Bytes>>) {
        while !self.records.is_over() {
            let call;
            let mut records = self.records;
            (call, self.records) = run_parser(records.buffered_bytes(), move || (records.next_call(), records)).await;
            let Some(call) = call else {
                if self.records.is_open() {
                    self.read(gate).await;
                }
                continue;
            };
            let mut reply = pin!(handle.submit(&self.login, call, std::mem::take(&mut self.memory)).0);
            let reply = loop {
                let has_room = self.records.is_open() && self.records.buffered_bytes() < READ_AHEAD_BYTES;
                tokio::select! {
                    reply = &mut reply => break reply,
                    () = self.read(gate), if has_room => {}
                }
            };
            if results.send(Ok(reply.body.into())).await.is_err() {
                return;
            }
        }
    }
}
