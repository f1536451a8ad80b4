//! One run of a script, and the parsing of its flags.

use std::ffi::OsString;
use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, Command};

use crate::error::CommandError;

const ZOOKEEPER: (&str, &str) =
    ("--zookeeper", "tidelog has no ZooKeeper, so pass a broker's address, as in --bootstrap-server localhost:9092");

pub(super) struct Script<'a> {
    pub(super) name: &'static str,
    /// The arguments after the name.
    pub(super) words: &'a [OsString],
    pub(super) log_dir: &'a Path,
}

impl Script<'_> {
    /// Parses the flags, and exits after `--help` or `--version`. Like Kafka's tools, it accepts an unambiguous prefix
    /// of a flag, and a whole flag with one dash.
    ///
    /// `refused` has a hint for each of Kafka's flags that `T` lacks. Any other unknown flag points to `counterpart`,
    /// which is a command of tidelog.
    pub(super) fn parse<T: Args>(&self, counterpart: &str, refused: &[(&str, &str)]) -> Result<T, CommandError> {
        let command = Command::new(self.name).version(tidelog_service::build_info::version()).infer_long_args(true);
        let command = T::augment_args(command);
        let arguments = self.words.iter().map(|word| with_two_dashes(&command, word));
        let words: Vec<OsString> = [OsString::from(self.name)].into_iter().chain(arguments).collect();
        let error = match command.try_get_matches_from(words).and_then(|matches| T::from_arg_matches(&matches)) {
            Ok(flags) => return Ok(flags),
            Err(error) if !error.use_stderr() => error.exit(),
            Err(error) => error,
        };
        if let (ErrorKind::UnknownArgument, Some(ContextValue::String(flag))) =
            (error.kind(), error.get(ContextKind::InvalidArg))
        {
            let name = self.name;
            let hint = match refused.iter().copied().chain([ZOOKEEPER]).find(|(known, _)| *known == flag.as_str()) {
                Some((_, hint)) => hint.to_owned(),
                None => format!("see `{name} --help`, or use `tidelog {counterpart}`"),
            };
            return Err(format!("{name} does not support {flag}: {hint}").into());
        }
        // The exit status reports the failure even if stderr is closed.
        let _ = error.print();
        Err(CommandError::Reported)
    }
}

fn with_two_dashes(command: &Command, word: &OsString) -> OsString {
    let Some(flag) = word.to_str().and_then(|word| word.strip_prefix('-')) else { return word.clone() };
    let name = flag.split_once('=').map_or(flag, |(name, _)| name);
    let is_long = name == "help" || command.get_arguments().any(|argument| argument.get_long() == Some(name));
    if is_long { format!("--{flag}").into() } else { word.clone() }
}

/// Parses the arguments of one of tidelog's commands, so that its defaults and checks apply.
pub(super) fn tidelog_args<T: Args>(words: Vec<impl Into<OsString> + Clone>) -> Result<T, CommandError> {
    let matches = T::augment_args(Command::new("tidelog").no_binary_name(true)).try_get_matches_from(words);
    matches.and_then(|matches| T::from_arg_matches(&matches)).map_err(|error| {
        let text = error.to_string();
        CommandError::Failed(text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned())
    })
}
