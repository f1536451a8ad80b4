//! A copy takes its time: pieces come late and twice, disks fill up, offers change, and the log that is to be replaced goes on working.

use std::collections::BTreeSet;

use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::log::{
    ChunkRequest, Done, Manifest, Progress, Read, SnapshotReadId, SnapshotReceiver, UnexpectedChunk,
};
use tidelog_protocol::id::{FileId, FileKind, Offset};
use tidelog_protocol::limits::COPY_PULLS_MAX;

use super::replica::{END, Held, PIECE_BYTES, Replica, keyed};

impl Replica {
    fn answer(
        &mut self,
        files: &mut SnapshotReceiver,
        theirs: &Self,
        ask: ChunkRequest,
    ) -> Result<(), UnexpectedChunk> {
        let content = FileId::from_raw(ask.file).and_then(|file| theirs.content(file)).expect("they have it");
        let piece = content.slice(ask.at as usize..ask.at as usize + ask.len as usize);
        files.receive_chunk(ask.file, ask.at, piece, &mut self.log, &mut self.ids)
    }

    /// The command that the copy wants next.
    fn wanted(&mut self, files: &mut SnapshotReceiver) -> Option<Held> {
        let mut commands = Vec::new();
        files.commands(&mut self.ids, &mut commands);
        assert!(commands.len() <= 1, "one at a time");
        commands.pop()
    }

    fn carry_out(&mut self, files: &mut SnapshotReceiver, (tag, command): Held) {
        files.done(tag, self.disk.run(&command), &mut self.log, &mut self.ids).expect("nothing breaks");
    }

    /// Pulls until the copy wants such a command, which is not carried out.
    fn pull_until(&mut self, files: &mut SnapshotReceiver, theirs: &Self, such: fn(&DiskCommand) -> bool) -> Held {
        for _ in 0..100 {
            files
                .chunk_requests()
                .into_iter()
                .for_each(|ask| self.answer(files, theirs, ask).expect("it was asked for"));
            match self.wanted(files) {
                Some(held) if such(&held.1) => return held,
                Some(held) => self.carry_out(files, held),
                None => {}
            }
        }
        panic!("no such command comes");
    }
}

/// A copy of the checkpoint that `theirs` makes now.
fn offer(theirs: &mut Replica) -> SnapshotReceiver {
    SnapshotReceiver::new(theirs.checkpoint(), PIECE_BYTES)
}

#[test]
fn pieces_may_come_in_any_order_and_only_those_that_are_lost_are_asked_for_again() {
    let (mut theirs, mut ours) = (Replica::new(1, 9), Replica::new(2, 0));
    let mut files = SnapshotReceiver::new(theirs.checkpoint(), 30);
    let asks = files.chunk_requests();
    assert_eq!((asks.len(), files.chunk_requests()), (COPY_PULLS_MAX, Vec::new()));
    assert_eq!(ours.answer(&mut files, &theirs, ChunkRequest { len: 29, ..asks[1] }), Err(UnexpectedChunk));
    assert_eq!(ours.answer(&mut files, &theirs, asks[1]), Ok(()));
    assert_eq!(ours.answer(&mut files, &theirs, asks[1]), Err(UnexpectedChunk), "it came before");
    files.retry();
    assert_eq!(files.chunk_requests(), [asks[0], asks[2], asks[3]]);
    assert_eq!(ours.answer(&mut files, &theirs, asks[0]), Ok(()));
    files.renew(theirs.checkpoint(), &mut ours.log);
    ours.install(files, &theirs);
}

#[test]
fn no_more_is_asked_for_while_the_disk_is_behind() {
    let (mut theirs, mut ours) = (Replica::new(1, 15), Replica::new(2, 0));
    let mut files = offer(&mut theirs);
    let held = ours.pull_until(&mut files, &theirs, |command| matches!(command, DiskCommand::Allocate { .. }));
    assert_eq!((files.chunk_requests(), ours.wanted(&mut files)), (Vec::new(), None));
    ours.carry_out(&mut files, held);
    ours.install(files, &theirs);
}

#[test]
fn the_beginning_that_is_here_is_copied_while_the_rest_is_awaited() {
    let (mut theirs, mut ours) = (Replica::new(1, 6), Replica::new(2, 3));
    let mut files = offer(&mut theirs);
    ours.checkpoint();
    ours.pull(&mut files, &theirs);
    for _ in 0..20 {
        ours.wanted(&mut files).into_iter().for_each(|held| ours.carry_out(&mut files, held));
    }
    assert_eq!(ours.wanted(&mut files), None, "it waits for the rest");
    ours.install(files, &theirs);
}

/// Whichever file finds no room.
#[test]
fn a_copy_waits_for_room_and_tries_again_when_it_is_told_to() {
    let mut theirs = Replica::new(1, 9);
    let manifest = theirs.checkpoint();
    for grants in 0..4 {
        let (mut ours, mut files) = (Replica::new(2, 0), SnapshotReceiver::new(manifest.clone(), PIECE_BYTES));
        ours.disk.grants = Some(grants);
        assert!((0..100).any(|_| !ours.pull(&mut files, &theirs)), "a full disk is left alone");
        assert_eq!(files.progress(), Progress::Going);
        assert!(ours.disk.files.keys().all(|file| files.files().any(|own| own == *file)), "no file is an orphan");
        ours.disk.grants = None;
        files.retry();
        ours.install(files, &theirs);
    }
}

#[test]
fn a_command_of_a_copy_that_was_given_up_is_waited_for() {
    let reads: fn(&DiskCommand) -> bool = |command| matches!(command, DiskCommand::Read { .. });
    let writes: fn(&DiskCommand) -> bool = |command| matches!(command, DiskCommand::Write { .. });
    let error = DiskError::Io("no".into());
    // Only a write that fails leaves the content of the disk unknown.
    for (such, expected) in [(reads, Ok(())), (writes, Err(error.clone()))] {
        let (mut theirs, mut ours) = (Replica::new(1, 9), Replica::new(2, 3));
        let mut files = offer(&mut theirs);
        ours.checkpoint();
        let (tag, _) = ours.pull_until(&mut files, &theirs, such);
        files.renew(theirs.checkpoint(), &mut ours.log);
        files.abort("no", &mut ours.log);
        assert_eq!(files.done(tag, Err(error.clone()), &mut ours.log, &mut ours.ids), expected);
        while let Some(removal) = ours.wanted(&mut files) {
            assert!(!files.is_cleaned_up());
            ours.carry_out(&mut files, removal);
        }
        assert_eq!((files.is_cleaned_up(), files.progress(), files.distrusts()), (true, Progress::Failed("no"), false));
        ours.assert_files_accounted_for();
    }
}

#[test]
fn a_file_that_a_copy_was_reading_stays_until_that_read_has_ended() {
    let (mut theirs, mut ours) = (Replica::new(1, 9), Replica::new(2, 3));
    let mut files = offer(&mut theirs);
    ours.checkpoint();
    let read = ours.pull_until(&mut files, &theirs, |command| matches!(command, DiskCommand::Read { .. }));
    let DiskCommand::Read { file, .. } = read.1 else { unreachable!("it was waited for") };
    files.abort("no", &mut ours.log);
    ours.log.roll();
    ours.log.set_log_start(ours.log.next_offset());
    ours.checkpoint();
    assert!(ours.content(file).is_some());
    ours.carry_out(&mut files, read);
    ours.settle();
    assert_eq!(ours.content(file), None);
}

/// Replicas are compacted each in its own time: a compacted segment begins as no other does.
#[test]
fn compacted_segments_are_not_taken_for_a_part_of_others() {
    let at_stage = |boot, to| {
        let mut replica = Replica::of_keys(boot, "abacdefghi bjk z");
        let manifest = if to > 0 { replica.compact(to) } else { replica.checkpoint() };
        (replica, manifest)
    };
    let stages = [at_stage(1, 0), at_stage(2, 10), at_stage(3, 13)];
    for (to, (first, before)) in [0, 10, 13].into_iter().zip(&stages) {
        for (second, after) in &stages {
            at_stage(4, to).0.install(SnapshotReceiver::new(after.clone(), PIECE_BYTES), second);
            // Nor are the parts that came of an earlier offer.
            let (mut ours, mut files) = (Replica::new(4, 0), SnapshotReceiver::new(before.clone(), PIECE_BYTES));
            let write = ours.pull_until(&mut files, first, |command| matches!(command, DiskCommand::Write { .. }));
            ours.carry_out(&mut files, write);
            files.renew(after.clone(), &mut ours.log);
            let all = second.disk.taken() as u64;
            let travelled = ours.install(files, second);
            assert_eq!(ours.log.compacted(), second.log.compacted());
            // Its format stays, too.
            ours.log.checkpoint("extra".into(), 1);
            ours.mark();
            assert!(before != after || travelled + u64::from(PIECE_BYTES) <= all, "the same offer goes on");
        }
    }
}

#[test]
fn files_of_an_earlier_offer_that_are_as_long_but_hold_other_bytes_are_not_used() {
    let (mut first, mut second) = (Replica::of_keys(1, "ab c"), Replica::new(2, 0));
    [(b'x', 50), (b'y', 51)].into_iter().for_each(|(key, time)| second.put(&keyed(key, time)));
    second.append_keys(" z");
    let (mut ours, mut files) = (Replica::new(3, 0), offer(&mut first));
    assert_eq!(ours.pull_all(&mut files, &first), Progress::Ready);
    files.renew(second.checkpoint(), &mut ours.log);
    ours.install(files, &second);
}

#[test]
fn what_was_received_survives_a_power_loss_with_the_files_that_were_here() {
    for here in [0, 3, 8] {
        let (mut theirs, mut ours) = (Replica::new(1, 15), Replica::new(2, here));
        let mut files = offer(&mut theirs);
        ours.flush();
        assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
        assert_eq!(files.suffix(), (true, here > 0));
        let received = files.take();
        assert_eq!(received.extra(), "extra");
        ours.restart(received.manifest);
        assert_eq!(ours.log.scrub(|file| ours.content(file)), Ok(()), "{here}");
    }
}

#[test]
fn a_damaged_segment_travels_though_it_is_here() {
    for kind in [FileKind::Segment, FileKind::SegmentIndex] {
        let (mut theirs, mut ours) = (Replica::of_keys(1, "abc "), Replica::of_keys(2, "abc "));
        let (file, mut early) = (ours.file(kind), offer(&mut theirs));
        assert_eq!(ours.pull_all(&mut early, &theirs), Progress::Ready);
        assert_eq!(early.suffix(), (false, true));
        ours.flip(file, 30);
        ours.log.evict_tail(0);
        assert!(ours.read(0, END, 1_000).is_err());
        ours.log.install(early.take());
        assert_eq!(ours.damaged(), Some(file), "what was taken before the damage was found stays damaged");
        let mut files = offer(&mut theirs);
        assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
        ours.log.install(files.take());
        assert_eq!((ours.damaged(), ours.offsets()), (None, vec![0, 1, 2]));
    }
}

#[test]
fn files_of_a_log_that_was_replaced_go_when_its_commands_have_ended() {
    let (mut theirs, mut ours) = (Replica::of_keys(1, "xy z"), Replica::of_keys(2, "ab"));
    theirs.log.set_log_start(Offset(2));
    let (mut files, file) = (offer(&mut theirs), ours.file(FileKind::Segment));
    assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
    ours.log.evict_tail(0);
    let Read::Pending(read) = ours.log.read(Offset(0), END, 1_000, true) else { panic!("it is on the disk") };
    let held = ours.hold(|_| true);
    ours.append_keys("c");
    ours.log.flush();
    let write = ours.hold(|command| matches!(command, DiskCommand::Write { .. }));
    ours.log.read(Offset(1), END, 1_000, true);
    assert_eq!(ours.log.install(files.take()), "extra");
    assert_eq!((ours.settle(), ours.log.is_reading(read)), (Vec::new(), false));
    assert!(ours.content(file).is_some());
    assert_eq!(ours.end(held), [], "nobody waits for it");
    ours.settle();
    assert!(ours.content(file).is_some());
    assert_eq!(ours.end(write), []);
    ours.settle();
    assert_eq!((ours.content(file), ours.offsets()), (None, vec![2]));
    ours.assert_files_accounted_for();
}

#[test]
fn a_segment_that_stays_gives_back_the_room_that_the_former_log_was_making() {
    let (mut theirs, mut ours) = (Replica::of_keys(1, "abcde g"), Replica::of_keys(2, "abcd"));
    let (mut files, file) = (offer(&mut theirs), ours.file(FileKind::Segment));
    ours.append_keys("e");
    ours.log.flush();
    let growth = ours.hold(|command| matches!(command, DiskCommand::Allocate { .. }));
    ours.log.roll();
    ours.settle();
    assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
    ours.log.install(files.take());
    ours.settle();
    ours.end(growth);
    ours.settle();
    assert_eq!(ours.content(file), theirs.content(theirs.file(FileKind::Segment)));
}

#[test]
fn files_stay_until_the_last_follower_has_copied_them() {
    let mut replica = Replica::of_keys(1, "ab c");
    let file = replica.file(FileKind::Segment);
    let pins = [(); 2].map(|()| replica.log.pin_snapshot().expect("it has a checkpoint"));
    replica.log.set_log_start(Offset(2));
    let later = replica.checkpoint();
    assert!(pins[0].has(file) && !pins[0].has(later.state));
    replica.log.unpin_snapshot(&pins[0]);
    replica.settle();
    assert!(!replica.log.is_idle(), "files wait to be removed");
    replica.log.read_pinned(SnapshotReadId(1), file, 0, 10);
    let read = replica.hold(|_| true);
    replica.log.unpin_snapshot(&pins[1]);
    replica.settle();
    assert!(matches!(replica.end(read)[..], [Done::Copied(SnapshotReadId(1), Some(_))]));
    replica.settle();
    assert_eq!((replica.content(file), replica.log.is_idle()), (None, true));
}

#[test]
fn whatever_a_log_was_doing_it_is_the_copy_from_then_on() {
    let mut theirs = Replica::of_keys(1, "ab cd ef g");
    theirs.log.set_log_start(Offset(3));
    let manifest = theirs.checkpoint();
    for steps in 0..24 {
        let (mut ours, mut files) = (Replica::of_keys(2, "ab c"), SnapshotReceiver::new(manifest.clone(), PIECE_BYTES));
        ours.append_keys("d e ");
        ours.log.start_epoch(2);
        ours.log.set_log_start(Offset(2));
        ours.log.checkpoint("ours".into(), 3);
        (0..steps).for_each(|_| _ = ours.step());
        assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
        ours.log.install(files.take());
        let log = &ours.log;
        assert_eq!((log.log_start(), log.last_epoch(), log.unsynced_bytes()), (Offset(3), Some(1), 0));
        assert_eq!(log.files().count(), log.files().collect::<BTreeSet<_>>().len(), "no file is removed twice");
        ours.settle();
        ours.ran.clear();
        ours.checkpoint();
        assert!(!ours.ran.iter().any(|command| matches!(command, DiskCommand::Sync { .. })), "all of it is durable");
        ours.append_keys("h i");
        ours.checkpoint();
        assert_eq!(ours.offsets(), [3, 4, 5, 6, 7, 8]);
        ours.assert_files_accounted_for();
        assert!(ours.ran.iter().any(|command| matches!(command, DiskCommand::Truncate { .. })), "{steps}");
    }
}

#[test]
fn of_a_later_offer_only_what_was_appended_travels() {
    let (mut theirs, mut ours) = (Replica::of_keys(1, "ab c"), Replica::new(2, 0));
    let (mut files, before) = (offer(&mut theirs), theirs.log.total_bytes());
    assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
    theirs.append_keys("d");
    let manifest = theirs.checkpoint();
    files.renew(manifest.clone(), &mut ours.log);
    assert_eq!(ours.install(files, &theirs), manifest.state_len + theirs.log.total_bytes() - before);
}

#[test]
fn an_offer_that_cannot_be_used_leaves_no_file_of_the_one_before() {
    let (mut theirs, mut ours) = (Replica::new(1, 9), Replica::new(2, 0));
    let manifest = theirs.checkpoint();
    let mut files = SnapshotReceiver::new(manifest.clone(), PIECE_BYTES);
    (0..5).for_each(|_| _ = ours.pull(&mut files, &theirs));
    files.renew(Manifest { state_len: 0, ..manifest }, &mut ours.log);
    assert!(matches!(ours.pull_all(&mut files, &theirs), Progress::Failed(_)));
    ours.has_no_other_files();
}
