//! `tidelog consume`: prints the records of topics. This module has the flags, and a submodule has each way to read.

mod assigned;
mod bounds;
mod follow;
mod group;
mod last;
mod print;
mod share;
mod source;
mod table;

use std::io::{self, IsTerminal as _};

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use tidelog_client::call::{self, Call, Polled};
use tidelog_client::{AcknowledgeType, Config, GroupProtocol, IsolationLevel, OffsetSpec};
use tidelog_protocol::time::{Duration, Timestamp};

use super::client::ClientArgs;
use super::error::CommandError;
use super::format::Format;
use super::names::MoreTopics;
use super::schema::records::DecodeArgs;
use super::topic_pattern::Regex;
use super::{log, topic_pattern, values};
use bounds::{Bounds, Start, Stop};
pub(super) use print::Destination;
use print::Printer;
use source::Source;
use tidelog_service::client::Driver;
use tidelog_service::limits;

/// The flags with which a group decides what the command reads.
const GROUP_FLAGS: [&str; 4] = ["group", "group_protocol", "share_group", "acknowledge"];

/// Arguments of `tidelog consume`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ConsumeArgs {
    /// Topic to read [default: those of --topic]
    #[arg(default_value = "", hide_default_value = true, required_unless_present = "topic_flags")]
    pub(crate) topic: String,
    /// The other topics.
    #[command(flatten)]
    pub(crate) more_topics: MoreTopics,
    /// Start at the earliest offset instead of the latest; with --group, only where the group has no committed offset
    #[arg(long, conflicts_with_all = ["offset", "from_timestamp"])]
    pub(crate) from_beginning: bool,
    /// The values of `--offset` together, which [`Self::merge_offsets`] sets.
    #[arg(skip)]
    bounds: Bounds,
    /// Start each partition at this offset, at `beginning` or `end`, -N offsets before its end, or at s@TIME;
    /// START:STOP and e@TIME also stop before that offset or time; can be repeated
    #[arg(short, long, value_name = "OFFSET", value_parser = Bounds::parse, conflicts_with = "from_timestamp")]
    #[arg(allow_negative_numbers = true)]
    offset: Vec<Bounds>,
    /// Start at the first record at or after this time: a date such as 2026-03-01T12:00:00 (UTC unless an offset
    /// follows), a duration before now such as 2h, or a Unix time
    #[arg(long, visible_alias = "since", value_name = "TIME", value_parser = values::time)]
    pub(crate) from_timestamp: Option<i64>,
    /// Stop each partition before its first record at or after this time, and exit; the default start is then the
    /// beginning
    #[arg(long, value_name = "TIME", value_parser = values::time, conflicts_with = "table")]
    #[arg(conflicts_with_all = GROUP_FLAGS)]
    pub(crate) until: Option<i64>,
    /// Print the newest N records of all partitions together, oldest first, and exit
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(conflicts_with_all = ["from_beginning", "offset", "from_timestamp", "until", "table", "max_messages"])]
    #[arg(conflicts_with_all = GROUP_FLAGS)]
    pub(crate) last: Option<u32>,
    /// Read the whole topic, then print only the latest value of each key; the topic need not be compacted
    #[arg(long, conflicts_with_all = ["from_beginning", "offset", "from_timestamp", "group", "max_messages", "exit_at_end"])]
    pub(crate) table: bool,
    /// Limit the memory that --table uses
    #[arg(long, value_name = "BYTES", default_value_t = limits::CLIENT_TABLE_BYTES_MAX, requires = "table")]
    #[arg(value_parser = values::size::<u64>(0..=u64::MAX))]
    pub(crate) table_bytes_max: u64,
    /// Join this consumer group, resume from its committed offsets, and commit the records that were printed
    #[arg(short, long, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(short_alias = 'G', conflicts_with_all = ["from_timestamp", "partition"])]
    pub(crate) group: Option<String>,
    /// Select the protocol of --group; consumer is that of KIP-848
    #[arg(long, value_name = "PROTOCOL", default_value = "classic", value_parser = group_protocol_parser())]
    #[arg(requires = "group", conflicts_with_all = ["from_timestamp", "partition", "table"])]
    pub(crate) group_protocol: GroupProtocol,
    /// Commit no offsets in --group
    #[arg(long, requires = "group", conflicts_with_all = ["share_group", "table", "last", "until"])]
    #[arg(conflicts_with_all = ["from_timestamp", "partition", "partitions"])]
    pub(crate) no_commit: bool,
    /// Read the topic as a queue in this share group, and acknowledge the records that were printed; the group's configs
    /// select where it starts and its isolation level
    #[arg(long, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["offset", "from_timestamp", "table", "group", "group_protocol"])]
    #[arg(conflicts_with_all = ["partition", "isolation_level"])]
    pub(crate) share_group: Option<String>,
    /// Select how --share-group acknowledges a record; a released one is delivered again, up to the delivery limit
    #[arg(long, value_name = "TYPE", default_value = "accept", value_parser = acknowledge_type_parser())]
    #[arg(requires = "share_group", conflicts_with_all = ["offset", "from_timestamp", "table"])]
    #[arg(conflicts_with_all = ["group", "partition", "isolation_level"])]
    pub(crate) acknowledge: AcknowledgeType,
    /// Read only this partition
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    /// Read only these partitions of each topic
    #[arg(short, long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    #[arg(conflicts_with_all = GROUP_FLAGS)]
    pub(crate) partitions: Vec<i32>,
    /// Exit after this many records
    #[arg(short = 'n', long, visible_short_alias = 'c', alias = "num", value_name = "N")]
    pub(crate) max_messages: Option<usize>,
    /// Exit on reaching the end offsets that the partitions had when the command started; the default start is then
    /// the beginning; with --share-group, exit once no record is available
    #[arg(short, long)]
    pub(crate) exit_at_end: bool,
    /// Select which records of transactions to print; read_committed omits aborted ones, and ends each partition before
    /// its first open transaction
    #[arg(long, value_name = "LEVEL", default_value = "read_committed", value_parser = isolation_level_parser())]
    pub(crate) isolation_level: IsolationLevel,
    /// Format each record with %t topic, %p partition, %o offset, %k key, %s or %v value, %K and %S their lengths (-1
    /// for null), %T timestamp, %h headers, and the escapes %% \n \t \\; with --table the default is %k\t%s\n
    #[arg(
        short,
        long,
        value_name = "FORMAT",
        default_value = "%s\\n",
        default_value_if("table", "true", "%k\\t%s\\n")
    )]
    #[arg(value_parser = Format::parse, conflicts_with = "json")]
    pub(crate) format: Format,
    /// Print each record's key and this separator before its value
    #[arg(short = 'K', long, value_name = "SEPARATOR", value_parser = values::separator)]
    #[arg(conflicts_with_all = ["format", "json"])]
    pub(crate) key_separator: Option<String>,
    /// Print NULL for a null key or value, so that a tombstone differs from an empty value
    #[arg(short = 'Z', long)]
    pub(crate) show_nulls: bool,
    /// The flags that decode records.
    #[command(flatten)]
    pub(crate) decode: DecodeArgs,
    /// Connection and output flags.
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(flatten)]
    regex: Regex,
    /// Omit the records of aborted and open transactions, which is the default
    #[arg(long, conflicts_with_all = ["isolation_level", "share_group", "acknowledge"])]
    read_committed: bool,
}

fn isolation_level_parser() -> impl TypedValueParser<Value = IsolationLevel> {
    PossibleValuesParser::new(
        [IsolationLevel::ReadUncommitted, IsolationLevel::ReadCommitted].map(IsolationLevel::name),
    )
    .map(|name| IsolationLevel::from_name(&name).expect("the possible values are level names"))
}

fn group_protocol_parser() -> impl TypedValueParser<Value = GroupProtocol> {
    PossibleValuesParser::new(GroupProtocol::ALL.map(GroupProtocol::name)).map(|name| {
        GroupProtocol::ALL.into_iter().find(|it| it.name() == name).expect("the possible values are protocol names")
    })
}

fn acknowledge_type_parser() -> impl TypedValueParser<Value = AcknowledgeType> {
    const TYPES: [AcknowledgeType; 3] = [AcknowledgeType::Accept, AcknowledgeType::Release, AcknowledgeType::Reject];
    PossibleValuesParser::new(TYPES.map(AcknowledgeType::name))
        .map(|name| TYPES.into_iter().find(|it| it.name() == name).expect("the possible values are type names"))
}

impl ConsumeArgs {
    fn topics(&self) -> Vec<String> {
        self.more_topics.after(&self.topic)
    }

    /// Returns the partitions to read in each topic, or none for all.
    fn selected_partitions(&self) -> Vec<i32> {
        self.partition.iter().chain(&self.partitions).copied().collect()
    }

    fn start(&self) -> Start {
        match (self.bounds.start, self.from_timestamp) {
            (Some(start), _) => start,
            (_, Some(at)) => Start::At(OffsetSpec::Timestamp(Timestamp(at))),
            _ if self.from_beginning || self.bounds.stop.is_some() => Start::At(OffsetSpec::Earliest),
            // This read would find nothing from the end, and a group would commit that end.
            _ if self.exit_at_end => Start::At(OffsetSpec::Earliest),
            _ => Start::At(OffsetSpec::Latest),
        }
    }

    /// Whether the read starts at the end although no flag says so.
    fn skips_by_default(&self) -> bool {
        self.bounds.start.is_none() && self.start() == Start::At(OffsetSpec::Latest)
    }

    /// Replaces the patterns among the topics with the topics that match now. As in librdkafka, a name that starts with
    /// `^` is a pattern for the start of a name.
    async fn expand_patterns(&mut self, driver: &mut Driver, is_regex: bool) -> Result<(), CommandError> {
        let (mut patterns, mut names): (Vec<_>, Vec<_>) =
            self.topics().into_iter().partition(|name| is_regex || name.starts_with('^'));
        topic_pattern::warn_of_patterns(&names);
        if patterns.is_empty() {
            return Ok(());
        }
        if !is_regex {
            patterns = patterns.iter().map(|start| format!("(?:{start}).*")).collect();
        }
        let pattern = topic_pattern::any_of(&patterns);
        names.extend(topic_pattern::find(driver, &pattern).await?);
        if names.is_empty() {
            return Err(topic_pattern::no_match(&pattern).into());
        }
        self.topic.clear();
        self.more_topics = MoreTopics::matching(names, pattern);
        Ok(())
    }

    /// Applies `-X group.id`, with the checks that clap makes for `--group`.
    fn set_group(&mut self, name: String) -> Result<(), String> {
        if self.group.as_ref().or(self.share_group.as_ref()).is_some_and(|flag| *flag != name) {
            return Err(format!("-X group.id={name} contradicts the group of the flags: remove one"));
        }
        if self.share_group.is_some() {
            return Ok(());
        }
        let has_range = self.from_timestamp.or(self.until).is_some() || self.last.is_some() || self.table;
        if has_range || !self.bounds.suits_group() || !self.selected_partitions().is_empty() {
            return Err(
                "-X group.id cannot be used with flags that select partitions or offsets: remove one".to_owned()
            );
        }
        self.group = Some(name);
        Ok(())
    }

    /// Refuses topics and times that cannot be meant.
    fn check_selection(&self, is_regex: bool) -> Result<(), CommandError> {
        if let Some(list) =
            self.topics().iter().find(|topic| topic.contains(',') && !is_regex && !topic.starts_with('^'))
        {
            let names = list.replace(',', " ");
            return Err(format!(
                "invalid topic name {list}: separate topics with spaces, as in `tidelog consume {names}`"
            )
            .into());
        }
        if self.from_timestamp.zip(self.until).is_some_and(|(since, until)| since > until) {
            return Err("--since is later than --until, so no record can match: swap them".to_owned().into());
        }
        Ok(())
    }

    /// A later `--offset` replaces the start or the stop of an earlier one.
    pub(crate) fn merge_offsets(&mut self) -> Result<(), CommandError> {
        for next in &self.offset {
            self.bounds.start = next.start.or(self.bounds.start);
            self.bounds.stop = next.stop.or(self.bounds.stop);
        }
        if self.group.is_some() && !self.bounds.suits_group() {
            let why = "with --group, --offset can only be beginning or end: to move the group's offsets, run `tidelog \
                       group reset-offsets`";
            return Err(CommandError::Usage(why.to_owned()));
        }
        Ok(())
    }

    /// Applies the flags and the properties of `-X` that stand for other flags.
    fn resolve(&mut self) -> Result<(), String> {
        if let Some(name) = self.client.profile.take("group.id").filter(|name| !name.is_empty()) {
            self.set_group(name)?;
        }
        let properties = &mut self.client.profile;
        if let Some(name) = properties.take("group.protocol") {
            let protocol = GroupProtocol::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(&name));
            self.group_protocol =
                protocol.ok_or_else(|| format!("-X group.protocol={name} is invalid: use classic or consumer"))?;
        }
        match properties.take("enable.auto.commit").map(|value| value.to_lowercase()).as_deref() {
            Some("false") if self.share_group.is_some() => {
                return Err("-X enable.auto.commit=false needs --group: use --acknowledge release".to_owned());
            }
            Some("false") => self.no_commit = true,
            Some("true") | None => {}
            Some(other) => return Err(format!("-X enable.auto.commit={other} is invalid: use true or false")),
        }
        match properties.take("auto.offset.reset").as_deref() {
            Some("earliest" | "smallest" | "beginning") => self.from_beginning = true,
            Some("latest" | "largest" | "end")
                if !self.from_beginning
                    && self.from_timestamp.is_none()
                    && self.until.is_none()
                    && self.bounds.stop.is_none() =>
            {
                self.bounds.start.get_or_insert(Start::At(OffsetSpec::Latest));
            }
            Some("latest" | "largest" | "end") | None => {}
            Some(other) => return Err(format!("-X auto.offset.reset={other} is invalid: use earliest or latest")),
        }
        if let Some(level) = properties.take("isolation.level") {
            let invalid = || format!("-X isolation.level={level} is invalid: use read_committed or read_uncommitted");
            self.isolation_level = IsolationLevel::from_name(&level).ok_or_else(invalid)?;
        }
        self.bounds.stop = self.until.map(Stop::Time).or(self.bounds.stop);
        self.exit_at_end |= self.bounds.stop.is_some();
        // As in rpk.
        self.client.json |= Format::parse("json").is_ok_and(|json| json == self.format);
        if let Some(separator) = &self.key_separator {
            self.format = Format::with_key(values::unescape(separator));
        }
        if self.show_nulls {
            self.format.show_null_as("NULL");
        }
        Ok(())
    }
}

pub(super) fn run(mut args: ConsumeArgs) -> Result<(), CommandError> {
    let regex = args.regex.regex;
    args.merge_offsets()?;
    args.resolve()?;
    args.check_selection(regex)?;
    if args.read_committed {
        args.isolation_level = IsolationLevel::ReadCommitted;
    }
    if let Some(group) = &args.share_group
        && args.from_beginning
    {
        return Err(CommandError::Failed(format!(
            "--from-beginning cannot be used with --share-group: run `tidelog group alter {group} --config \
             share.auto.offset.reset=earliest` before the group first reads the topic, or use `tidelog group \
             reset-offsets` afterwards"
        )));
    }
    // Refresh metadata often: the topic may be recreated or gain partitions during the read.
    let config = Config {
        metadata_max_age: limits::CLIENT_METADATA_AGE,
        // Member ids derive from the seed, and containers often have the same process id.
        seed: u64::from_le_bytes(tidelog_service::host::random()),
        ..args.client.config()
    };
    args.client.clone().run_on_brokers(config, async |mut driver| {
        args.expand_patterns(&mut driver, regex).await?;
        match (&args.group, &args.share_group, args.last) {
            _ if args.table => table::consume(&args, &mut driver).await,
            (None, Some(name), _) => share::consume(&args, name, &mut driver).await,
            (None, None, Some(count)) => last::consume(&args, count, &mut driver).await,
            (group, ..) => {
                let mut printer = printer(&args)?;
                if group.is_none()
                    && args.skips_by_default()
                    && io::stdout().is_terminal()
                    && io::stderr().is_terminal()
                {
                    log::report_notice("waiting for new records: for the existing ones, pass --from-beginning");
                }
                read_into(&args, &mut driver, &mut printer).await
            }
        }
    })
}

/// Reads as a member of `--group`, or else from the start offset.
pub(super) async fn read_into(
    args: &ConsumeArgs,
    driver: &mut Driver,
    destination: &mut impl Destination,
) -> Result<(), CommandError> {
    match &args.group {
        Some(name) => group::consume(args, name, driver, destination).await,
        None => assigned::consume(args, driver, destination).await,
    }
}

/// Polls for at most `left` records.
fn poll(left: usize) -> Call<Polled> {
    call::poll(left.min(limits::CLIENT_POLL_RECORDS), Duration::from_millis(limits::CLIENT_POLL_MS))
}

fn warn_of_leaderless(source: &Source) {
    let mut names = Vec::new();
    for topic in &source.topics {
        let leaderless = topic.partitions.iter().filter(|it| it.leader.is_none());
        let selected = leaderless.filter(|it| source.partitions.contains(&(topic.name.clone(), it.partition)));
        names.extend(selected.map(|it| format!("{}-{}", topic.name, it.partition)));
    }
    if !names.is_empty() {
        tidelog_service::warn!("no leader for {}; reading starts there once one is elected", names.join(", "));
    }
}

fn printer(args: &ConsumeArgs) -> Result<Printer<'_>, CommandError> {
    Ok(Printer { format: (!args.client.json).then_some(&args.format), decoder: args.decode.decoder(&args.client)? })
}
