//! The `serve` lines of a saved run, which hold its [`Traffic`]. Texts are in JSON, and bytes in base64:
//!
//! ```text
//! serve ports 40001 40002 40003
//! serve clock 1750000000000
//! serve open 1520000 1 2 "rdkafka"
//! serve bytes 1520000 1 AAAACgASAAAAAAAB//8=
//! serve close 1900000 1
//! serve finish 2000000 "exited with status 1"
//! ```
//!
//! The first number of an input is its time in microseconds. A connection's id follows, and in `open` a broker's.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::json;

use crate::scenario::SECOND;
use crate::scenario::lab::error::LabError;
use crate::world::lab::outside::{Input, Traffic};

/// The latest time of an input: 30 days.
const TIME_MAX: u64 = 30 * 24 * 3_600 * SECOND;

pub(super) fn write(traffic: &Traffic) -> String {
    let ports: Vec<String> = traffic.ports.iter().map(u16::to_string).collect();
    let mut text = format!("serve ports {}\nserve clock {}\n", ports.join(" "), traffic.wall_ms);
    for (at, input) in &traffic.inputs {
        text += &match input {
            Input::Open { conn, broker, client } => format!("serve open {at} {conn} {broker} {}\n", json!(client)),
            Input::OpenRegistry { conn, instance } => format!("serve registry {at} {conn} {}\n", json!(instance)),
            Input::Log { heading, lines } => format!("serve log {at} {}\n", json!([heading, lines])),
            Input::Bytes { conn, bytes } => format!("serve bytes {at} {conn} {}\n", BASE64.encode(bytes)),
            Input::Close { conn } => format!("serve close {at} {conn}\n"),
            Input::Note { text } => format!("serve note {at} {}\n", json!(text)),
            Input::Exit { instance } => format!("serve exit {at} {}\n", json!(instance)),
            Input::Restart { instance } => format!("serve restart {at} {}\n", json!(instance)),
            Input::Finish { failure } => format!("serve finish {at} {}\n", json!(failure)),
        };
    }
    text
}

/// Reads `serve` lines one after another.
#[derive(Default)]
pub(super) struct TrafficReader {
    traffic: Option<Traffic>,
    opened: BTreeSet<u64>,
}

impl TrafficReader {
    /// Reads the line `serve NAME VALUE`.
    pub(super) fn line(&mut self, name: &str, value: &str, number: usize) -> Result<(), LabError> {
        let message = "this `serve` line is damaged or out of order; record the run again";
        self.read(name, value).ok_or_else(|| LabError::new(number, message))
    }

    fn read(&mut self, name: &str, mut value: &str) -> Option<()> {
        let traffic = self.traffic.get_or_insert_default();
        match name {
            "ports" if traffic.ports.is_empty() => {
                traffic.ports = value.split_whitespace().map(|port| port.parse().ok()).collect::<Option<_>>()?;
                return Some(());
            }
            "clock" => {
                traffic.wall_ms = value.parse().ok().filter(|millis| (0..1 << 50).contains(millis))?;
                return Some(());
            }
            _ => {}
        }
        let earliest = traffic.inputs.last().map_or(0, |(at, _)| *at);
        let at = take_number(&mut value).filter(|at| (earliest..=TIME_MAX).contains(at))?;
        let input = match name {
            "open" => {
                let conn = take_number(&mut value).filter(|conn| self.opened.insert(*conn))?;
                let broker = take_number(&mut value).filter(|id| (1..=traffic.ports.len() as u64).contains(id))?;
                Input::Open { conn, broker: broker as u32, client: serde_json::from_str(value).ok()? }
            }
            "registry" => {
                let conn = take_number(&mut value).filter(|conn| self.opened.insert(*conn))?;
                Input::OpenRegistry { conn, instance: serde_json::from_str(value).ok()? }
            }
            "log" => serde_json::from_str(value).map(|(heading, lines)| Input::Log { heading, lines }).ok()?,
            "bytes" => Input::Bytes { conn: take_number(&mut value)?, bytes: BASE64.decode(value).ok()?.into() },
            "close" => Input::Close { conn: value.parse().ok()? },
            "note" => Input::Note { text: serde_json::from_str(value).ok()? },
            "exit" => Input::Exit { instance: serde_json::from_str(value).ok()? },
            "restart" => Input::Restart { instance: serde_json::from_str(value).ok()? },
            "finish" => Input::Finish { failure: serde_json::from_str(value).ok()? },
            _ => return None,
        };
        traffic.inputs.push((at, input));
        Some(())
    }

    /// Returns the traffic of a cluster of this size, or `None` if there was no `serve` line.
    pub(super) fn finish(self, brokers: u32) -> Result<Option<Traffic>, LabError> {
        let distinct = |traffic: &Traffic| traffic.ports.iter().collect::<BTreeSet<_>>().len();
        match self.traffic {
            Some(it) if it.ports.len() != brokers as usize || distinct(&it) != it.ports.len() => {
                Err(LabError::new(0, format!("`serve ports` must list a port for each of the {brokers} brokers")))
            }
            traffic => Ok(traffic),
        }
    }
}

fn take_number(text: &mut &str) -> Option<u64> {
    let (number, rest) = text.split_once(char::is_whitespace)?;
    *text = rest.trim_start();
    number.parse().ok()
}
