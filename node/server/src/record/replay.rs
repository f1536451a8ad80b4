//! Replays a recording on a new broker and compares the output of each step.

use std::fmt;
use std::io::{self, Read};

use bytes::Bytes;
use tidelog_broker::broker::{Broker, Status};
use tidelog_broker::effect::{Effect, Effects, PreparedInput};

use super::bytes::{Malformed, Reader};
use super::header::Header;
use super::input::Jobs;
use super::{FORMAT, Outcome, input};

/// The result of a replay in which every step matched the recording.
#[derive(Debug)]
pub struct Replayed {
    /// The number of steps compared.
    pub steps: u64,
    /// Whether the recording ends with an input whose outcome is missing or incomplete.
    pub cut: bool,
    /// The broker's status after the last step.
    pub status: Status,
}

/// The reason why a replay failed.
#[derive(Debug)]
pub enum ReplayError {
    /// Reading the recording failed.
    Io(io::Error),
    /// The file is not a recording, or has another format version.
    Format,
    /// An entry cannot be decoded.
    Malformed {
        /// The step number, or 0 for the configuration entry.
        step: u64,
    },
    /// A step's output differs from the recording. Either another build wrote the recording, or the core is not
    /// deterministic.
    Differs {
        /// The step number, starting at 1.
        step: u64,
        /// The `Debug` text of the inputs.
        input: String,
        /// The recorded outcome.
        recorded: Outcome,
        /// The outcome during replay.
        now: Outcome,
        /// The `Debug` text of the effects and events during replay.
        effects: String,
    },
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => write!(f, "cannot read the recording: {error}"),
            Self::Format => write!(
                f,
                "the file is not a recording in format {FORMAT}; replay a recording with the version of tidelog \
                 that wrote it"
            ),
            Self::Malformed { step } => write!(f, "step {step} of the recording is corrupt"),
            Self::Differs { step, input, recorded, now, effects } => write!(
                f,
                "step {step} differs from the recording; a recording only replays on the version of tidelog \
                     that wrote it\nrecorded: {recorded:?}\nreplayed: {now:?}\ninput: {input}\nreplayed effects: \
                     {effects}"
            ),
        }
    }
}

impl std::error::Error for ReplayError {}

/// Replays a recording on a new broker and compares the outcome of every step.
///
/// # Errors
///
/// Fails if the recording cannot be read or decoded, and at the first step whose outcome differs.
pub fn replay(mut recording: impl Read) -> Result<Replayed, ReplayError> {
    let header = Header::read(&mut recording).ok_or(ReplayError::Format)?;
    replay_entries(&header, recording)
}

/// Like [`replay`], for a recording whose header has been read.
pub fn replay_entries(header: &Header, mut recording: impl Read) -> Result<Replayed, ReplayError> {
    if !header.is_supported() {
        return Err(ReplayError::Format);
    }
    let first = entry(&mut recording)?.ok_or(ReplayError::Format)?;
    let (boot, config) = serde_json::from_slice(&first).map_err(|_| ReplayError::Malformed { step: 0 })?;
    let mut broker = Broker::new(config, boot);
    let mut out = Effects::default();
    let mut jobs = Jobs::new();
    let mut steps = 0;
    let cut = loop {
        let step = steps + 1;
        let malformed = |Malformed| ReplayError::Malformed { step };
        let mut inputs = Vec::new();
        let mut time = None;
        let outcome_entry = loop {
            let Some(input_entry) = entry(&mut recording)? else { break None };
            let (now, input) = input::take(&mut Reader(input_entry), &mut jobs).map_err(malformed)?;
            time = Some(now);
            inputs.push(input);
            match entry(&mut recording)? {
                Some(separator) if separator.is_empty() => {}
                next => break next,
            }
        };
        let Some(now) = time else { break false };
        let input_text = inputs.iter().map(|input| format!("{input:?}")).collect::<Vec<_>>().join(", ");
        broker.step_batch(now, &mut inputs.into_iter().map(PreparedInput::new), &mut out);
        let Some(outcome_entry) = outcome_entry else { break true };
        let recorded = Outcome::take(&mut Reader(outcome_entry)).map_err(malformed)?;
        let now = Outcome::of(&out);
        if now != recorded {
            return Err(ReplayError::Differs { step, input: input_text, recorded, now, effects: format!("{out:?}") });
        }
        jobs.extend(out.effects.drain(..).filter_map(|effect| match effect {
            Effect::Compute { job, job_input } => Some((job, job_input)),
            _ => None,
        }));
        out.clear();
        steps = step;
    };
    Ok(Replayed { steps, cut, status: broker.status() })
}

/// Reads the next entry. Returns `None` at the end of the file or if the entry is incomplete. Does not preallocate,
/// because the length may be corrupt.
fn entry(recording: &mut impl Read) -> Result<Option<Bytes>, ReplayError> {
    let mut length = Vec::new();
    recording.take(8).read_to_end(&mut length).map_err(ReplayError::Io)?;
    let Some(length) = length.first_chunk::<8>() else { return Ok(None) };
    let length = u64::from_le_bytes(*length);
    let mut bytes = Vec::new();
    recording.take(length).read_to_end(&mut bytes).map_err(ReplayError::Io)?;
    Ok((bytes.len() as u64 == length).then(|| bytes.into()))
}
