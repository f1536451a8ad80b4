//! One broker's formation on its own, while the test speaks for the others: whom it believes, what it tells its operator, how much it
//! remembers of strangers, and what it makes of disks that are odd.

use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::formation::{
    BootstrapRecord, BootstrapVote, Formation, InitialVoter, Membership, Message, NoRecord, Record, Report, Role,
    Setup, Written,
};
use tidelog_broker::halt::Halt;
use tidelog_protocol::id::{ClusterId, DirectoryId, FileId, FileIds, FileKind, NodeId, ReplicaId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits::{UNCONFIRMED_BROKERS_MAX, VOTERS_MAX};
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::{Duration, Instant};

use crate::cluster::formation::charter;
use crate::support::disk::MemoryDisk;

const EVERY: Duration = Duration::from_millis(100);
const NOW: Instant = Instant(1_000_000);
const MEMBER: Role = Role::Member(ReplicaId(2));
const MOST: u32 = UNCONFIRMED_BROKERS_MAX as u32;

/// The disk that [`charter`] names for a broker.
fn directory(node: u32) -> DirectoryId {
    DirectoryId([(0x10 + node) as u8; 16])
}

fn setup(node: u32, listed: u32) -> Setup {
    Setup {
        node: NodeId(node),
        directory: directory(node),
        voters: (1..=listed).map(NodeId).collect(),
        host: "host".into(),
        port: 9092,
        seed: 1,
        every: EVERY,
        newest: FeatureLevel::NEWEST,
        mutants: Mutants::default(),
    }
}

fn written(record: Record) -> Written {
    Written { directory: directory(2), record, opened: 0, number: 0, level: FeatureLevel::FIRST }
}

/// A disk of broker 2 with a file for each record, no longer than that: so older versions left it.
fn disk_with(records: &[Record]) -> MemoryDisk {
    let file = |(at, record): (u64, &Record)| {
        (FileId::new(FileKind::Formation, 1, at), written(record.clone()).encode().to_vec().into())
    };
    MemoryDisk { files: (1..).zip(records).map(file).collect(), ..MemoryDisk::default() }
}

fn hello(from: u32, voters: &[u32]) -> Message {
    let voters = voters.iter().copied().map(NodeId).collect();
    Message::Hello { directory: directory(from), voters, pledge: None, nonce: 1, echo: 0 }
}

/// A hello of one of three from this disk, which has heard the nonce `echo`.
fn answer(disk: u32, pledge: Option<DirectoryId>, echo: u64) -> Message {
    Message::Hello { directory: directory(disk), voters: charter().voters().collect(), pledge, nonce: 1, echo }
}

fn join(disk: u32, cluster: ClusterId, renews: u64) -> Message {
    Message::Join { directory: directory(disk), cluster, host: "host".into(), port: 9092, renews }
}

struct Alone {
    formation: Formation,
    disk: MemoryDisk,
    ids: FileIds,
    /// Whether its disk refuses to remove files.
    keeps_files: bool,
}

impl Alone {
    /// It has not read its disk yet. `others` is whether there is data beside the records.
    fn starting(setup: Setup, disk: MemoryDisk, others: bool) -> Self {
        Self {
            formation: Formation::open(setup, disk.listing(), others),
            disk,
            ids: FileIds::new(2),
            keeps_files: false,
        }
    }

    fn started(setup: Setup, disk: MemoryDisk) -> Self {
        let mut alone = Self::starting(setup, disk, false);
        alone.work();
        alone
    }

    /// Broker 2, which knows of the cluster of three.
    fn chartered(role: Role) -> Self {
        Self::started(setup(2, 3), disk_with(&[Record::Charter(charter(), role)]))
    }

    /// Lets the disk do all that is asked for, and gives what is reported.
    fn work(&mut self) -> Vec<Report> {
        loop {
            let mut commands = Vec::new();
            self.formation.commands(&mut self.ids, &mut commands);
            if commands.is_empty() {
                return self.formation.reports();
            }
            for (tag, command) in commands {
                let result = match command {
                    DiskCommand::Remove { .. } if self.keeps_files => Err(DiskError::Io("read-only".into())),
                    command => self.disk.run(&command),
                };
                self.formation.done(tag, result);
            }
        }
    }

    fn hear(&mut self, from: u32, message: Message) -> Vec<Report> {
        self.formation.receive(NodeId(from), FeatureLevel::NEWEST, message);
        self.work()
    }

    fn tick(&mut self, now: Instant) -> Vec<Report> {
        self.formation.tick(now);
        self.work()
    }

    /// The pledge and the nonce of the hello that it has said last.
    #[track_caller]
    fn said(&mut self) -> (Option<DirectoryId>, u64) {
        let Some((_, Message::Hello { pledge, nonce, .. })) = self.formation.sends().pop() else { panic!("no hello") };
        (pledge, nonce)
    }

    #[track_caller]
    fn ignores(&mut self, from: u32, message: Message) {
        let writes = self.disk.writes.len();
        assert_eq!(self.hear(from, message), []);
        assert_eq!((self.formation.sends(), self.disk.writes.len()), (vec![], writes));
    }
}

/// Whether all that is reported is one note with these words.
fn notes(reports: &[Report], words: &str) -> bool {
    matches!(reports, [Report::Note(note)] if note.contains(words))
}

#[test]
fn a_disk_that_is_not_read_yet_is_not_taken_for_empty() {
    let mut alone = Alone::starting(setup(2, 3), disk_with(&[Record::Charter(charter(), MEMBER)]), true);
    assert_eq!(alone.formation.membership(), Membership::Starting);
    assert_eq!(alone.formation.waits_for(), "recovery from the disk");
    alone.formation.tick(NOW);
    assert_eq!(alone.hear(1, hello(1, &[1, 2, 3])), [Report::Chartered(charter(), MEMBER)]);
    assert_eq!(alone.formation.sends(), []);
}

#[test]
fn data_on_the_disk_of_no_member_stops_a_broker_for_good() {
    for record in [Record::Charter(charter(), Role::Observer), Record::Pledge(BootstrapVote { founder: directory(1) })]
    {
        let mut alone = Alone::starting(setup(2, 3), disk_with(&[record]), true);
        assert!(matches!(alone.work()[..], [Report::Stop(Halt::Corrupt(_))]));
        assert_eq!(alone.formation.next_wake(), None);
        alone.ignores(4, hello(4, &[1, 4]));
    }
}

#[test]
fn nobody_is_heard_in_a_brokers_own_name() {
    Alone::started(setup(2, 3), MemoryDisk::default()).ignores(2, hello(2, &[2, 4]));
    Alone::chartered(MEMBER).ignores(2, hello(2, &[1, 2, 3]));
}

#[test]
fn a_broker_that_is_not_listed_pledges_nothing() {
    Alone::started(setup(4, 3), MemoryDisk::default()).ignores(1, hello(1, &[1, 2, 3]));
}

/// Its next start would refuse its own disk.
#[test]
fn a_broker_takes_no_charter_of_other_voters_than_it_was_told_of() {
    let mut alone = Alone::started(setup(2, 4), MemoryDisk::default());
    let reports = alone.hear(3, Message::Formed { directory: directory(3), charter: charter() });
    assert!(
        notes(&reports, "broker 3 is configured for brokers 1, 2, 3, this one for brokers 1, 2, 3, 4"),
        "{reports:?}"
    );
    assert_eq!(alone.formation.membership(), Membership::Forming);
}

#[test]
fn a_replica_id_is_taken_only_if_it_was_asked_for_and_no_founder_had_it() {
    let (cluster, admitted) = (charter().cluster, directory(2));
    let word =
        |id, renews| Message::Admitted { directory: directory(1), cluster, admitted, replica: ReplicaId(id), renews };
    let became = |id| Report::Chartered(charter(), Role::Member(ReplicaId(id)));
    let mut alone = Alone::chartered(Role::Observer);
    alone.ignores(1, word(2, 0));
    assert!(alone.hear(1, word(4, 0)).contains(&became(4)));
    alone.ignores(3, word(5, 0));
    alone.formation.renew(1);
    alone.tick(NOW);
    assert_eq!(alone.formation.sends(), [1, 3].map(|to| (NodeId(to), join(2, cluster, 1))));
    assert!(alone.formation.waits_for().contains("journal was damaged"));
    alone.ignores(3, word(5, 0));
    assert!(alone.hear(1, word(5, 1)).contains(&became(5)));
    assert_eq!((alone.formation.waits_for(), alone.formation.next_wake()), (String::new(), None));
}

#[test]
fn brokers_of_another_cluster_are_named_once_and_only_so_many() {
    let formed =
        |cluster| Message::Formed { directory: directory(1), charter: BootstrapRecord { cluster, ..charter() } };
    let (own, other) = (charter().cluster, ClusterId([8; 16]));
    let mut alone = Alone::chartered(MEMBER);
    alone.ignores(1, formed(own));
    for from in 10..10 + MOST {
        let words = format!("broker {from} belongs to cluster {other}, but this broker belongs to cluster {own}");
        assert!(notes(&alone.hear(from, formed(other)), &words));
        alone.ignores(from, formed(other));
    }
    alone.ignores(10 + MOST, formed(other));
}

#[test]
fn only_so_many_applicants_are_remembered_and_of_each_its_latest_disk() {
    let join = |disk| join(disk, charter().cluster, 0);
    let mut alone = Alone::chartered(MEMBER);
    for from in 10..10 + MOST {
        assert!(notes(&alone.hear(from, join(from)), "requests admission"));
        alone.ignores(from, join(from));
        assert_eq!(alone.formation.take_join_requests(), [(NodeId(from), directory(from), 0)]);
    }
    alone.ignores(10 + MOST, join(10 + MOST));
    assert!(notes(&alone.hear(10, join(9)), "broker 10 requests admission"));
    let applicants = alone.formation.applicants();
    assert_eq!((applicants.len(), applicants[&NodeId(10)].directory), (UNCONFIRMED_BROKERS_MAX, directory(9)));
}

#[test]
fn only_so_many_other_lists_are_remembered_and_of_each_broker_its_latest() {
    let mut alone = Alone::started(setup(2, 3), MemoryDisk::default());
    for from in 10..10 + MOST {
        assert!(notes(&alone.hear(from, hello(from, &[2, from])), "the same list of voters"));
    }
    assert_eq!(alone.hear(10 + MOST, hello(10 + MOST, &[2, 10 + MOST])), []);
    assert!(notes(&alone.hear(10, hello(10, &[2, 3, 10])), "broker 10 is configured for brokers 2, 3, 10"));
}

/// Nothing else need wake a broker whose start waits for that record.
#[test]
fn a_member_asks_to_be_woken_for_a_record_that_found_no_room() {
    let mut alone = Alone::chartered(MEMBER);
    alone.disk.full = true;
    alone.formation.journal_opened(3);
    let (reports, taken) = (alone.tick(NOW), alone.disk.taken());
    assert_eq!(alone.formation.next_wake(), Some(NOW + EVERY));
    alone.disk.full = false;
    assert_eq!(alone.tick(NOW + EVERY), [Report::Opened]);
    assert_eq!(alone.formation.next_wake(), None);
    assert_eq!(reports, [Report::NoRoom { needed: (alone.disk.taken() - taken) as u64 }]);
}

/// An older version may still take over a disk that holds nothing of the cluster.
#[test]
fn only_a_member_writes_down_that_the_level_was_raised() {
    for (role, level) in [(Role::Observer, FeatureLevel::FIRST), (MEMBER, FeatureLevel::NEWEST)] {
        let mut alone = Alone::chartered(role);
        alone.formation.raise_level(FeatureLevel::NEWEST);
        alone.tick(NOW);
        assert_eq!(Alone::started(setup(2, 3), alone.disk).formation.level(), level, "{role:?}");
    }
}

#[test]
fn the_short_file_of_an_older_version_grows_before_it_takes_a_long_charter() {
    let voters = VOTERS_MAX as u32;
    let seat = |node| InitialVoter { node: NodeId(node), directory: directory(node), replica: ReplicaId(node.into()) };
    let charter = BootstrapRecord { members: (1..=voters).map(seat).collect(), ..charter() };
    let mut alone =
        Alone::started(setup(2, voters), disk_with(&[Record::Pledge(BootstrapVote { founder: directory(1) })]));
    alone.hear(1, Message::Formed { directory: directory(1), charter });
    // Records go by turns: this one into the file of the pledge.
    alone.formation.journal_opened(3);
    assert_eq!(alone.tick(NOW), [Report::Opened]);
    assert_eq!(Alone::started(setup(2, voters), alone.disk).formation.journal_was_opened(), 3);
}

#[test]
fn an_old_file_that_cannot_be_removed_is_noted_and_stops_nothing() {
    let records = vec![Record::Charter(charter(), MEMBER); 3];
    let mut alone = Alone { keeps_files: true, ..Alone::starting(setup(2, 3), disk_with(&records), true) };
    let reports = alone.work();
    assert_eq!(reports[0], Report::Chartered(charter(), MEMBER));
    assert!(notes(&reports[1..], "failed to remove"), "{reports:?}");
}

/// Zero stands for no cluster. An id is the founder's directory, masked: one directory is the mask itself.
#[test]
fn no_directory_founds_a_cluster_without_an_id() {
    let found =
        |directory| Alone::started(Setup { directory, ..setup(1, 1) }, MemoryDisk::default()).formation.cluster();
    let mask = found(DirectoryId([0xff; 16])).0.map(|byte| !byte);
    assert_ne!(mask, [0; 16]);
    assert_ne!(found(DirectoryId(mask)), ClusterId::ZERO);
}

#[test]
fn a_charter_that_seats_a_broker_twice_is_none() {
    let mut twice = charter();
    twice.members[2].node = NodeId(2);
    let bytes = written(Record::Charter(twice, MEMBER)).encode();
    assert_eq!(Written::decode(&bytes, FeatureLevel::NEWEST), Err(NoRecord::Torn));
}

#[test]
fn a_founder_counts_a_pledge_until_the_voter_says_otherwise_and_late_words_say_nothing() {
    type Word = fn(u64) -> Message;
    let cases: [(Word, bool); 3] =
        [(|_| answer(9, None, 0), true), (|nonce| answer(9, None, nonce), false), (|_| hello(2, &[1, 2]), false)];
    for (word, founds) in cases {
        let mut alone = Alone::started(setup(1, 3), MemoryDisk::default());
        alone.tick(NOW);
        let (_, nonce) = alone.said();
        alone.ignores(4, answer(4, None, nonce));
        alone.hear(2, answer(2, None, nonce));
        assert_eq!(alone.said(), (None, nonce), "who has not pledged is asked at once");
        for (from, message) in [(2, answer(2, Some(directory(1)), nonce)), (2, word(nonce))] {
            alone.hear(from, message);
        }
        let reports = alone.hear(3, answer(3, Some(directory(1)), nonce));
        let charter = BootstrapRecord { cluster: alone.formation.cluster(), level: FeatureLevel::NEWEST, ..charter() };
        assert_eq!(reports == [Report::Chartered(charter, Role::Member(ReplicaId(1)))], founds, "{reports:?}");
        assert_eq!(alone.formation.level() == FeatureLevel::NEWEST, founds);
    }
}

#[test]
fn a_pledge_turns_only_to_a_disk_that_has_heard_of_it() {
    let mut alone = Alone::started(setup(2, 3), MemoryDisk::default());
    let mut hear = |disk, echo| {
        alone.hear(1, answer(disk, None, echo));
        let (pledge, nonce) = alone.said();
        ((pledge, alone.disk.writes.len()), nonce)
    };
    let (first, second) = ((Some(directory(1)), 1), (Some(directory(9)), 2));
    let (_, nonce) = hear(1, 0);
    assert_eq!((hear(1, nonce).0, hear(9, 0).0), (first, first));
    assert_eq!(hear(9, nonce).0, second);
    assert_eq!(hear(1, nonce).0, second, "a late word of the wiped disk");
}

#[test]
fn who_was_told_of_another_list_hears_of_ours_and_is_waited_for_until_that_is_put_right() {
    let mut alone = Alone::started(setup(2, 3), MemoryDisk::default());
    assert!(notes(&alone.hear(4, hello(4, &[2])), "broker 4 is configured for a single node"));
    assert!(matches!(alone.formation.sends()[..], [(NodeId(4), Message::Hello { .. })]));
    alone.ignores(4, hello(4, &[1, 2, 3]));
    assert_eq!(alone.formation.waits_for(), "broker 1 to form the cluster");
}

#[test]
fn an_observer_heeds_no_founder_and_is_told_of_the_cluster_that_it_asks() {
    let formed = Message::Formed { directory: directory(2), charter: charter() };
    // A copy of the disk of the third is not the third.
    let mut observer = Alone::started(Setup { directory: directory(3), ..setup(4, 3) }, MemoryDisk::default());
    assert!(observer.hear(2, formed.clone()).contains(&Report::Chartered(charter(), Role::Observer)));
    observer.formation.sends();
    observer.ignores(2, formed.clone());
    Alone::chartered(Role::Observer).ignores(1, hello(1, &[1, 2, 3]));
    let mut member = Alone::chartered(MEMBER);
    assert_eq!(member.hear(4, join(4, ClusterId([8; 16]), 0)), []);
    assert_eq!(member.formation.sends(), [(NodeId(4), formed)]);
}

#[test]
fn voters_and_files_may_be_listed_in_any_order() {
    let disk =
        disk_with(&[Record::Pledge(BootstrapVote { founder: directory(1) }), Record::Charter(charter(), MEMBER)]);
    let setup = Setup { voters: [3, 1, 2, 1].map(NodeId).into(), ..setup(2, 3) };
    let formation = Formation::open(setup, disk.listing().into_iter().rev().collect(), true);
    let mut alone = Alone { formation, disk, ids: FileIds::new(2), keeps_files: false };
    assert_eq!(alone.work(), [Report::Chartered(charter(), MEMBER)]);
}

#[test]
fn the_last_record_counts_life_after_life_on_a_disk_that_stays_full() {
    let mut disk = disk_with(&[Record::Charter(charter(), MEMBER)]);
    disk.files.values_mut().for_each(|file| *file = [&file[..], &[0; 8_192]].concat().into());
    for (at, len) in [(2, 512), (3, 8_192)] {
        disk.files.insert(FileId::new(FileKind::Formation, 1, at), vec![0; len].into());
    }
    disk.full = true;
    for life in 0..4 {
        let mut alone = Alone::started(setup(2, 3), disk);
        assert_eq!(alone.formation.journal_was_opened(), life);
        alone.formation.journal_opened(life + 1);
        alone.formation.tick(NOW);
        assert_eq!(alone.formation.next_wake(), None, "one record at a time");
        assert_eq!(alone.work(), [Report::Opened]);
        disk = alone.disk;
    }
}
