//! The witness of a failed application: the records that a process had fetched and not committed when it died, and
//! those that it had committed last. A process that commits too late repeats the first, and one that commits too early
//! loses the second.
//!
//! The records come from the [`RequestLog`] alone. A commit counts if it reached a broker by the time of the death, and
//! the broker did not reject it.

use std::ops::Range;

use tidelog_properties::{Details, Fact, Subject};

use crate::report::finding::subject_name;
use crate::report::text::count;
use crate::scenario::lab::values::show_rounded;
use crate::world::clients::Clients;
use crate::world::lab::requests::{Commit, Fetched, RequestLog, Scope};

/// The most deaths that a failure describes.
const DEATHS_MAX: usize = 3;
/// The most ranges of offsets in one list.
const RANGES_MAX: usize = 4;

/// Consecutive offsets of one partition.
struct PartitionRange<'a> {
    partition: &'a Subject,
    offsets: Range<i64>,
}

impl PartitionRange<'_> {
    fn describe(&self) -> String {
        let first = self.offsets.start;
        let last = self.offsets.end - 1;
        let offsets = if first == last { format!("offset {first}") } else { format!("offsets {first} to {last}") };
        format!("{offsets} of {}", tidelog_text::escape(&subject_name(self.partition)))
    }
}

/// One process of a client. Both times belong to it.
#[derive(Clone, Copy)]
struct Incarnation {
    client: u32,
    started_at: u64,
    died_at: u64,
}

impl Incarnation {
    fn fetches(self, log: &RequestLog) -> Vec<&Fetched> {
        let times = self.started_at..=self.died_at;
        let mut fetches = Vec::new();
        for fetch in &log.fetches {
            if fetch.exchange.client == self.client && times.contains(&fetch.exchange.at) {
                fetches.push(fetch);
            }
        }
        fetches
    }
}

/// The commits that cover the fetched records of a process.
#[derive(Default)]
struct Commits<'a> {
    /// The latest commit of each partition in a consumer group.
    latest: Vec<&'a Commit>,
    /// The offsets that the process has acknowledged in a share group, in the order of their starts.
    acknowledged: Vec<PartitionRange<'a>>,
}

impl<'a> Commits<'a> {
    /// Returns the committed offset of a partition, or 0 if it has none.
    fn committed_offset(&self, partition: &Subject) -> i64 {
        match self.latest.iter().find(|commit| commit.partition == *partition) {
            Some(commit) => commit.offset,
            None => 0,
        }
    }

    fn set_latest(&mut self, commit: &'a Commit) {
        self.latest.retain(|earlier| earlier.partition != commit.partition);
        self.latest.push(commit);
    }

    fn add_acknowledged(&mut self, commit: &'a Commit, first: i64) {
        let position = self.acknowledged.partition_point(|range| range.offsets.start <= first);
        let range = PartitionRange { partition: &commit.partition, offsets: first..commit.offset };
        self.acknowledged.insert(position, range);
    }
}

/// The end of a process that has fetched records.
struct Death<'a> {
    at: u64,
    client: u32,
    /// The offsets that it has fetched, and that no commit covers.
    uncommitted: Vec<PartitionRange<'a>>,
    /// The offsets that its last commit has added.
    committed: Vec<PartitionRange<'a>>,
    last_commit: Option<&'a Commit>,
    /// The fetch of the first uncommitted record, or else its last fetch.
    fetch: &'a Fetched,
}

impl<'a> Death<'a> {
    /// Describes the end of a process, unless it fetched nothing.
    fn new(log: &'a RequestLog, incarnation: Incarnation) -> Option<Self> {
        let fetches = incarnation.fetches(log);
        let last_fetch = *fetches.last()?;
        let mut death = Self {
            at: incarnation.died_at,
            client: incarnation.client,
            uncommitted: Vec::new(),
            committed: Vec::new(),
            last_commit: None,
            fetch: last_fetch,
        };
        let commits = death.replay_commits(log, incarnation.started_at, &fetches);
        for fetch in fetches {
            death.add_fetch(fetch, &commits);
        }
        Some(death)
    }

    /// Finds the last commit of the process, and returns the commits that were in effect when it died.
    fn replay_commits(&mut self, log: &'a RequestLog, started_at: u64, fetches: &[&Fetched]) -> Commits<'a> {
        let mut commits = Commits::default();
        for commit in &log.commits {
            // Neither a rejected commit nor a later one was in effect at the death.
            if commit.is_rejected || commit.exchange.at > self.at {
                continue;
            }
            let is_of_client = commit.exchange.client == self.client;
            let is_of_process = is_of_client && commit.exchange.at >= started_at;
            match &commit.scope {
                Scope::Group(group) => {
                    // Another member may have taken a partition over, and committed the records of this one.
                    let is_relevant = is_of_client || log.members.contains(&(self.client, group.clone()));
                    if !is_relevant {
                        continue;
                    }
                    let previous_offset = commits.committed_offset(&commit.partition);
                    commits.set_latest(commit);
                    if !is_of_process {
                        continue;
                    }
                    // The process has not seen the records before its first fetch of the partition.
                    if let Some(first_fetch) = fetches.iter().find(|fetch| fetch.partition == commit.partition) {
                        self.add_commit(commit, previous_offset.max(first_fetch.offsets.start));
                    }
                }
                Scope::Acknowledged(first) => {
                    // A member of a share group acknowledges only the records that it has acquired itself.
                    if !is_of_process {
                        continue;
                    }
                    self.add_commit(commit, *first);
                    commits.add_acknowledged(commit, *first);
                }
            }
        }
        commits
    }

    /// Notes a commit of the process, which adds the offsets that start at `from`.
    fn add_commit(&mut self, commit: &'a Commit, from: i64) {
        // A commit that adds no offset cannot lose a record.
        if commit.offset <= from {
            return;
        }
        // The log has one commit for each partition or range of a request, so those of one instant count as one.
        if self.last_commit.is_some_and(|earlier| earlier.exchange.at < commit.exchange.at) {
            self.committed.clear();
        }
        self.last_commit = Some(commit);
        if let Some(last) = self.committed.last_mut()
            && *last.partition == commit.partition
            && last.offsets.end == from
        {
            last.offsets.end = commit.offset;
            return;
        }
        self.committed.push(PartitionRange { partition: &commit.partition, offsets: from..commit.offset });
    }

    /// Notes the offsets of a fetch that `commits` do not cover.
    fn add_fetch(&mut self, fetch: &'a Fetched, commits: &Commits<'_>) {
        let mut start = commits.committed_offset(&fetch.partition).max(fetch.offsets.start);
        for acknowledged in &commits.acknowledged {
            let overlaps = start < acknowledged.offsets.end && acknowledged.offsets.start < fetch.offsets.end;
            if overlaps && *acknowledged.partition == fetch.partition {
                self.add_uncommitted(fetch, start..acknowledged.offsets.start);
                start = acknowledged.offsets.end;
            }
        }
        self.add_uncommitted(fetch, start..fetch.offsets.end);
    }

    /// Merges `new` into the first uncommitted range that it overlaps or adjoins, or else appends it.
    fn add_uncommitted(&mut self, fetch: &'a Fetched, new: Range<i64>) {
        if new.is_empty() {
            return;
        }
        if self.uncommitted.is_empty() {
            self.fetch = fetch;
        }
        for known in &mut self.uncommitted {
            let touches = new.start <= known.offsets.end && known.offsets.start <= new.end;
            if touches && *known.partition == fetch.partition {
                known.offsets.start = known.offsets.start.min(new.start);
                known.offsets.end = known.offsets.end.max(new.end);
                return;
            }
        }
        self.uncommitted.push(PartitionRange { partition: &fetch.partition, offsets: new });
    }

    fn uncommitted_count(&self) -> i64 {
        self.uncommitted.iter().map(|range| range.offsets.end - range.offsets.start).sum()
    }

    /// Returns a sentence without a full stop.
    fn describe(&self, name: &str) -> String {
        let mut text = if self.uncommitted.is_empty() {
            format!("When {name} dies, all records that it has fetched are committed")
        } else {
            format!("When {name} dies, it has fetched and not committed {}", describe_ranges(&self.uncommitted))
        };
        if let Some(commit) = self.last_commit {
            let gap = self.at - commit.exchange.at;
            let when = if gap == 0 { "at that moment".to_owned() } else { format!("{} earlier", show_rounded(gap)) };
            text += &format!("; its last commit, {when}, covers {}", describe_ranges(&self.committed));
        }
        text
    }

    fn facts(&self, name: &str) -> Vec<Fact> {
        let fetch = self.fetch;
        let fetched = PartitionRange { partition: &fetch.partition, offsets: fetch.offsets.clone() };
        let text = format!("Client {} ({name}) fetches {}", self.client, fetched.describe());
        let mut facts = vec![Fact::new(fetch.exchange.at, text).by(fetch.exchange.subject())];
        if let Some(commit) = self.last_commit {
            let text = format!("Client {} ({name}) commits {}", self.client, describe_ranges(&self.committed));
            facts.push(Fact::new(commit.exchange.at, text).by(commit.exchange.subject()));
        }
        facts.push(Fact::new(self.at, self.describe(name)).by(Subject::Client(self.client.into())));
        facts
    }

    /// Returns the partition and the offset of the first uncommitted record, or else of the first in the last commit.
    fn subjects(&self) -> Vec<Subject> {
        let Some(range) = self.uncommitted.first().or(self.committed.first()) else { return Vec::new() };
        vec![range.partition.clone(), Subject::Offset(range.offsets.start)]
    }
}

fn describe_ranges(ranges: &[PartitionRange<'_>]) -> String {
    let mut parts = Vec::new();
    for range in ranges.iter().take(RANGES_MAX) {
        parts.push(range.describe());
    }
    if ranges.len() > RANGES_MAX {
        parts.push(format!("and {}", count(ranges.len() - RANGES_MAX, "more range")));
    }
    parts.join(", ")
}

/// Returns the processes that have died. `exits` has the time and the client of each death, in the order of time.
fn dead_incarnations(exits: &[(u64, u32)]) -> Vec<Incarnation> {
    let mut incarnations: Vec<Incarnation> = Vec::new();
    for &(died_at, client) in exits {
        let previous = incarnations.iter().rfind(|earlier| earlier.client == client);
        let started_at = match previous {
            Some(previous) => previous.died_at + 1,
            None => 0,
        };
        incarnations.push(Incarnation { client, started_at, died_at });
    }
    incarnations
}

/// Returns up to [`DEATHS_MAX`] deaths, starting with the one that has the most uncommitted records.
fn worst_deaths<'a>(log: &'a RequestLog, exits: &[(u64, u32)]) -> Vec<Death<'a>> {
    let mut deaths: Vec<Death<'a>> = Vec::new();
    for incarnation in dead_incarnations(exits) {
        let Some(death) = Death::new(log, incarnation) else { continue };
        // Of equal deaths, the first one ranks higher, because the others may only repeat it.
        let rank = deaths.partition_point(|other| other.uncommitted_count() >= death.uncommitted_count());
        deaths.insert(rank, death);
        deaths.truncate(DEATHS_MAX);
    }
    deaths
}

/// Describes the deaths with the most uncommitted records in [`Details::observed`], as sentences to append to another.
/// The subjects and facts are those of the worst death. All are empty if no process died after a fetch.
pub(in crate::world::lab) fn explain_deaths(log: &RequestLog, clients: &Clients) -> Details {
    let deaths = worst_deaths(log, &clients.shared.lab.exits);
    let mut details = Details::default();
    for (rank, death) in deaths.iter().enumerate() {
        let name = clients.all[death.client as usize].program.label();
        if rank == 0 {
            details.facts = death.facts(&name);
            details.subjects = death.subjects();
        }
        let sentence = format!(". {}", death.describe(&name));
        // A process that dies repeatedly at the same record is described once.
        if !details.observed.contains(&sentence) {
            details.observed += &sentence;
        }
    }
    details
}
