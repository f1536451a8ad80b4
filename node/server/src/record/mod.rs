//! Records every input of a broker, so that its run can be replayed on another machine.
//!
//! The core is a deterministic function of its inputs. A recording stores each input with its time and a digest of the
//! step's output. [`replay`] feeds the inputs to a new [`Broker`](tidelog_broker::broker::Broker), without files, sockets
//! or clocks, and reports the first step whose output differs. A recording can only be replayed by the version that
//! wrote it.
//!
//! # Format 8
//!
//! All numbers are little-endian. The file starts with the magic `tidelog record\n`, the format version (2 bytes) and
//! the version of tidelog (a length of 1 byte, then text). Each entry that follows is a length
//! (8 bytes) and that many bytes. After the first entry, each step has its inputs, with an empty entry between two of
//! them, and its outcome.
//!
//! | Entry | Contents |
//! |---|---|
//! | first | The boot and the configuration, as a JSON array. |
//! | input | Both clocks and the input. Requests and envelopes are in wire format; disk reads include their data. |
//! | outcome | The number of effects and of events, and a digest of each list. |
//!
//! A crash can truncate a recording at any byte. Replay ignores an incomplete last entry.
//!
//! Requests lose their passwords and tokens before they are recorded. SCRAM verifiers cannot be removed from envelopes
//! and disk reads, so a recording is deleted when the first one appears, unless the operator has allowed them.

mod bytes;
mod header;
mod input;
mod outcome;
mod replay;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use ::bytes::Bytes;
use tidelog_broker::broker::{Boot, Config};
use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::time::Now;
use tidelog_service::warn;

pub use bytes::Malformed;
pub use outcome::Outcome;
pub use replay::{ReplayError, Replayed, replay};
#[cfg(not(madsim))]
pub use {header::Header, header::VERSION, replay::replay_entries};

/// The format that this version writes and reads.
pub const FORMAT: u16 = 8;

const MAGIC: &[u8] = b"tidelog record\n";
/// The size of the write buffer.
const BUFFER_BYTES: usize = 1024 * 1024;

/// Writes a recording. After a write error it logs a warning and stops recording; the broker keeps running.
#[derive(Debug)]
pub(crate) struct Recorder {
    path: PathBuf,
    file: Option<BufWriter<File>>,
    entry: Vec<u8>,
    /// Whether the current step has an input.
    has_input: bool,
    /// Whether the recording is deleted when a SCRAM verifier appears.
    pub(crate) forbids_verifiers: bool,
}

impl Recorder {
    /// Starts a recording in a new file. Fails if the file exists, to protect the recording of an earlier run.
    pub(crate) fn create(path: &Path, config: &Config, boot: &Boot) -> io::Result<Self> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        let file = BufWriter::with_capacity(BUFFER_BYTES, file);
        let mut recorder = Self {
            path: path.to_owned(),
            file: Some(file),
            entry: Vec::new(),
            has_input: false,
            forbids_verifiers: true,
        };
        serde_json::to_writer(&mut recorder.entry, &(boot, config))?;
        let file = recorder.file.as_mut().expect("the file was just created");
        header::Header::write(file)?;
        write(file, &recorder.entry)?;
        Ok(recorder)
    }

    /// Records an input of the current step. For a request, `frame` must be its raw frame.
    pub(crate) fn input(&mut self, now: Now, input: &Input, frame: Option<&Bytes>) {
        if let Input::Request { request, .. } = input
            && matches!(&request.body, RequestBody::AlterUserScramCredentials(alter) if !alter.upsertions.is_empty())
        {
            self.found_verifier();
        }
        if std::mem::replace(&mut self.has_input, true) {
            self.write(|_| {});
        }
        self.write(|entry| input::put(entry, now, input, frame));
    }

    /// Records the output of the step.
    pub(crate) fn outcome(&mut self, out: &Effects) {
        if out.effects.iter().any(|effect| matches!(effect, Effect::Credentials(users) if !users.is_empty())) {
            self.found_verifier();
        }
        self.has_input = false;
        self.write(|entry| Outcome::of(out).put(entry));
    }

    fn found_verifier(&mut self) {
        if !std::mem::take(&mut self.forbids_verifiers) {
            return;
        }
        // Discards the buffer, which a drop would write.
        drop(self.file.take().map(BufWriter::into_parts));
        let file = self.path.display();
        match std::fs::remove_file(&self.path) {
            Ok(()) => warn!(%file, "deleted the recording, which would hold SCRAM verifiers; see --record-verifiers"),
            Err(error) => warn!(%file, %error, "stopped the recording, which may hold SCRAM verifiers; delete it"),
        }
    }

    fn write(&mut self, put: impl FnOnce(&mut Vec<u8>)) {
        let Some(file) = &mut self.file else { return };
        self.entry.clear();
        put(&mut self.entry);
        if let Err(error) = write(file, &self.entry) {
            warn!(file = %self.path.display(), %error, "cannot write the recording; recording stopped");
            self.file = None;
        }
    }
}

fn write(file: &mut impl Write, entry: &[u8]) -> io::Result<()> {
    file.write_all(&(entry.len() as u64).to_le_bytes())?;
    file.write_all(entry)
}
