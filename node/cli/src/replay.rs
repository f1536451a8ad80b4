//! `tidelog replay`: feeds a recording from `tidelog node --record` to a broker without any I/O.

use std::fs::File;
use std::io::{self, BufReader, Write as _};
use std::path::PathBuf;

use clap::Args;

use super::error::CommandError;
use tidelog_server::record::{Header, ReplayError, replay_entries};

/// Arguments of `tidelog replay`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReplayArgs {
    /// Recording written by `tidelog node --record`
    pub(crate) file: PathBuf,
}

/// Replays the recording and prints the number of steps, or the first step that differs.
pub(super) fn run(args: &ReplayArgs) -> Result<(), CommandError> {
    let name = args.file.display();
    let file = File::open(&args.file)
        .map_err(|error| format!("could not read {name} ({error}): pass a file written by `tidelog node --record`"))?;
    let mut recording = BufReader::new(file);
    let header = Header::read(&mut recording);
    let result = header.as_ref().map_or(Err(ReplayError::Format), |header| replay_entries(header, recording));
    let current = tidelog_service::build_info::version();
    if let Some(Header { version, .. }) = header.filter(|header| header.version != current)
        && let Err(ReplayError::Format | ReplayError::Malformed { .. } | ReplayError::Differs { .. }) = result
    {
        return Err(CommandError::Failed(format!(
            "cannot replay {name}: it was recorded by tidelog {version}, and this is tidelog {current}. A recording \
             belongs to the version that made it: replay it with that version"
        )));
    }
    match result {
        Ok(replayed) => {
            let end = if replayed.cut { " (the recording is truncated)" } else { "" };
            let mut out = io::stdout().lock();
            writeln!(out, "replayed {} steps, all effects match{end}", replayed.steps)?;
            Ok(out.flush()?)
        }
        Err(error @ ReplayError::Format) => Err(CommandError::Failed(format!(
            "{name}: {error}: pass a file written by `tidelog node --record` of this version"
        ))),
        Err(error @ ReplayError::Differs { .. }) => {
            format!("{name}: {error}").lines().for_each(super::log::report_error);
            let hint =
                "replay it with the version of tidelog that recorded it; if it still differs, please report a bug";
            Err(CommandError::Failed(hint.to_owned()))
        }
        Err(error @ (ReplayError::Io(_) | ReplayError::Malformed { .. })) => {
            Err(CommandError::Failed(format!("{name}: {error}: copy the file again from the machine that recorded it")))
        }
    }
}
