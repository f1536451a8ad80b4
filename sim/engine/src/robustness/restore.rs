//! Restores a backup to one node, and starts a broker on it.

use std::collections::BTreeMap;

use tidelog_broker::backup::{self, Backup, Error, Failure, Op, Output, Restore, Token};
use tidelog_broker::broker::{Boot, Broker, Config, GroupStatus};
use tidelog_broker::effect::Effect;
use tidelog_protocol::id::{FileId, NodeId, RaftGroupId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Instant, Now, Timestamp};

use crate::machine::command_host::{request, run_offline};
use crate::machine::disk::Disk;
use crate::machine::host::Host;
use crate::machine::offline::Offline;
use crate::machine::store::ObjectStore;
use crate::random::streams;
use crate::scenario::Scenario;

/// The most steps of the broker, one in each millisecond.
const STEPS_MAX: u64 = 30_000;
const NODE: NodeId = NodeId(77);

/// Runs the command twice. The power fails before the first run has synced anything.
fn write(restore: &Restore<'_>, store: &mut ObjectStore, rng: &mut Rng) -> Result<Disk, Error> {
    let mut remote = ObjectStore::default();
    let mut files: BTreeMap<FileId, Vec<u8>> = BTreeMap::new();
    let mut synced = BTreeMap::new();
    for is_repeated in [false, true] {
        let execute = |op| {
            let mut output = Output::default();
            match op {
                Op::Store(command) => return request(store, &command),
                Op::Remote(command) => return request(&mut remote, &command),
                Op::Write(file, at, bytes) => {
                    let content = files.entry(file).or_default();
                    let at = at as usize;
                    content.resize(content.len().max(at + bytes.len()), 0);
                    let len = if is_repeated { bytes.len() } else { bytes.len().min(rng.below(4_096) as usize) };
                    content[at..][..len].copy_from_slice(&bytes[..len]);
                }
                Op::Read(file, at, len) => {
                    let range = files.get(&file).and_then(|it| it.get(at as usize..)?.get(..len as usize));
                    output.bytes = range.ok_or(Failure::Missing)?.to_vec().into();
                }
                Op::Sync(file) => synced.extend(is_repeated.then(|| (file, files[&file].clone()))),
                Op::Broker(..) => unreachable!("a restore has no cluster"),
            }
            Ok(output)
        };
        let command = async |host: &mut dyn backup::Host| {
            restore.write_remote(host).await?;
            restore.write_directory(host, is_repeated).await
        };
        run_offline(command, execute)?;
    }
    Ok(Disk::with_files(synced))
}

/// Returns the state in which the broker found each Raft group, if it goes on to serve all of them from intact files.
/// An error completes the sentence "A broker on the restored files ...".
pub(crate) fn check(
    scenario: &Scenario,
    like: &Host,
    backup: &Backup,
    store: &mut ObjectStore,
) -> Result<BTreeMap<RaftGroupId, GroupStatus>, Error> {
    let token = Token::new(backup.id, scenario.seed, [NODE].into()).expect("one node is enough");
    let restore = Restore::new(backup, &token, NODE).expect("the token has the node");
    let rng = &mut Rng::stream(scenario.seed, &[streams::BACKUPS, 2]);
    let mut disk = write(&restore, store, rng).map_err(|error| Error::Damaged(format!("has no files: {error}")))?;
    let directory = restore.directory;
    let newest_level = FeatureLevel::NEWEST;
    let mut config = Config { node: NODE, directory, voters: [NODE].into(), newest_level, ..like.config.clone() };
    config.settings.membership = Default::default();
    let boot = Boot { counter: Restore::BOOTS + 1, seed: scenario.seed };
    let mut broker = Broker::new(config, boot);
    let mut offline = Offline::default();
    let mut found = BTreeMap::new();
    for millis in 0..STEPS_MAX {
        let now = Now { mono: Instant(millis * 1_000), wall: Timestamp(backup.summary.time_ms + millis as i64) };
        for effect in offline.step(&mut broker, now, &mut disk) {
            if let Effect::Halt(reason) = effect {
                return Err(Error::Damaged(format!("halts: {reason:?}")));
            }
        }
        let groups = broker.status().groups;
        let serving = groups.iter().filter(|status| status.serving).count();
        groups.into_iter().for_each(|status| _ = found.entry(status.group).or_insert(status));
        if serving == backup.indexes().count() && offline.inputs.is_empty() {
            let audit = broker.inspect().audit(|file| disk.content(file));
            let damage = audit.groups.into_iter().find_map(|group| group.damage);
            return damage.map_or(Ok(found), |damage| Err(Error::Damaged(format!("has damaged files: {damage}"))));
        }
    }
    Err(Error::Damaged(format!("does not serve all partitions, and waits for {:?}", broker.status().waiting_for)))
}
