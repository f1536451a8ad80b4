//! Reports that a change leaves fewer replicas or voters than it takes to tolerate a failure.

use std::io::{self, IsTerminal as _, Write as _};

use tidelog_service::warn;

use crate::error::CommandError;
use crate::output;

/// On a terminal, fails unless the user accepts the risk. A script gets a warning, and continues.
pub(crate) fn confirm(risk: &str, json: bool) -> Result<(), CommandError> {
    let risk = tidelog_text::escape(risk);
    if json || !(io::stdin().is_terminal() && io::stderr().is_terminal() && output::is_terminal()) {
        warn!("{risk}");
        return Ok(());
    }
    write!(io::stderr(), "{risk}\nContinue? [y/N] ")?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    match line.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CommandError::Failed("cancelled: nothing was changed".to_owned())),
    }
}

/// Warns if partitions get two replicas, which tolerate a failure in Kafka.
pub(crate) fn warn_of_two_replicas(replicas: usize) {
    if replicas == 2 {
        warn!("two replicas tolerate no failure, because a partition needs a majority of its replicas: use three");
    }
}

/// Warns that a move of partitions with one replica passes through two voters.
pub(crate) fn warn_of_single_replica(topics: &str) {
    warn!(
        "{}: a partition with one replica moves only while both of its brokers run; if either fails, the partition is \
         offline until that broker returns or you run `tidelog partition recover`",
        tidelog_text::escape(topics)
    );
}
