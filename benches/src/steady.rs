//! Sends Produce requests open-loop at a fixed rate.
//!
//! Latency counts from a request's scheduled time, so a stall counts against every request scheduled during it.

use std::io;
use std::ops::Range;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, base_offset};
use crate::figures::Spans;
use crate::requests;

/// The position of the correlation id in a frame, after the length, API key and version.
const CORRELATION_ID: Range<usize> = 8..12;

/// Sends `frames` round-robin at `rate` per second, starting at `begin`, while `more` returns true for the next
/// request's index. Returns the time from each scheduled send to its response.
///
/// # Errors
///
/// Fails on an I/O error or a rejected request.
pub fn produce(
    client: &mut Client,
    frames: &[Vec<u8>],
    begin: Instant,
    rate: u32,
    mut more: impl FnMut(u32) -> bool,
) -> io::Result<Spans> {
    let mut reader = client.split()?;
    let (sent, due) = mpsc::channel();
    let responses = thread::spawn(move || -> io::Result<Spans> {
        let (mut spans, mut header) = (Spans::default(), produce_header());
        for (nth, due) in (0..).zip(due) {
            header.correlation_id = nth;
            let response = reader.receive(&header)?;
            spans.add(Instant::elapsed(&due));
            base_offset(&response)?;
        }
        Ok(spans)
    });
    for nth in (0..).take_while(|&nth| more(nth)) {
        let due = begin + Duration::from_secs(1) * nth / rate;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        let mut frame = frames[nth as usize % frames.len()].clone();
        frame[CORRELATION_ID].copy_from_slice(&nth.to_be_bytes());
        // Notify the reader before sending, because the response may arrive immediately.
        if sent.send(due).is_err() {
            break;
        }
        client.send(&frame)?;
    }
    drop(sent);
    responses.join().map_err(|_| io::Error::other("the reader panicked"))?
}

fn produce_header() -> tidelog_core::kafka::RequestHeader {
    requests::header(&requests::produce("", 0, requests::batch(0, 1, 16)), 0)
}
