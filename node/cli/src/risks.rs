//! Asks for consent to a loss of data, and reports that a change leaves too few replicas or voters for a failure.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};

use clap::Args;
use tidelog_service::client::Driver;
use tidelog_service::losses::{self, TopicChange};
use tidelog_service::warn;

use crate::error::CommandError;
use crate::output;

/// The flag with which a command may lose more than it names.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Consent {
    /// Proceed without asking even if this loses more than it names, such as a service's state or existing records
    #[arg(long, visible_alias = "force")]
    accept_data_loss: bool,
}

impl Consent {
    pub(crate) fn is_given(self) -> bool {
        self.accept_data_loss
    }

    /// Fails if there are losses, unless the user accepts them. `action` completes "cannot ...".
    pub(crate) fn require(self, action: &str, losses: &[impl Display]) -> Result<(), CommandError> {
        if self.accept_data_loss || losses.is_empty() {
            return Ok(());
        }
        let losses: Vec<String> = losses.iter().map(ToString::to_string).collect();
        require_yes(action, &losses.join("; "), "--accept-data-loss")
    }

    /// Like [`Self::require`], for the losses of a change to a topic.
    pub(crate) async fn check(
        self,
        driver: &mut Driver,
        topic: &str,
        change: TopicChange<'_>,
    ) -> Result<(), CommandError> {
        if self.accept_data_loss {
            return Ok(());
        }
        let verb = match change {
            TopicChange::Delete => "delete",
            TopicChange::DeleteRecords => "delete records from",
            TopicChange::AddPartitions => "add partitions to",
            TopicChange::Configs(_) => "change the configs of",
        };
        self.require(&format!("{verb} topic {topic}"), &losses::of_topic(driver, topic, change).await)
    }
}

/// Fails unless the user accepts a loss on a terminal. The error for a script names the `flag` that accepts it.
pub(crate) fn require_yes(action: &str, loss: &str, flag: &str) -> Result<(), CommandError> {
    if can_ask() { ask(loss) } else { Err(format!("cannot {action}: {loss}. To do it anyway, pass {flag}").into()) }
}

/// On a terminal, fails unless the user accepts the risk. A script gets a warning and continues, so the command must
/// lose nothing that its arguments do not name.
pub(crate) fn confirm(risk: &str, json: bool) -> Result<(), CommandError> {
    if json || !can_ask() {
        warn!("{}", tidelog_text::escape(risk));
        return Ok(());
    }
    ask(risk)
}

fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal() && output::is_terminal()
}

fn ask(risk: &str) -> Result<(), CommandError> {
    write!(io::stderr(), "{}\nContinue? [y/N] ", tidelog_text::escape(risk))?;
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
