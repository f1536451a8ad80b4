//! Decides what remains of operations in flight and of unsynced data after an I/O error, a kill or a power loss.

use tidelog_broker::disk::{DiskCommand, DiskError, DiskResult};
use tidelog_protocol::id::{FileId, OpId};
use tidelog_protocol::rng::Rng;

use super::{Damage, Disk, PendingOp, SECTOR, UsedOpIds, joined, length};

impl Disk {
    /// Fails an operation in flight with an I/O error. Parts of the operation may have been applied, and none of it is
    /// guaranteed to be durable.
    pub fn fail(&mut self, op: OpId, rng: &mut Rng) -> Option<DiskResult> {
        let operation = self.pending.remove(&op)?;
        let affected: Vec<(FileId, u64, u64)> = match &operation.command {
            DiskCommand::Write { file, at, bytes, .. } => vec![(*file, *at, at + length(bytes))],
            DiskCommand::Sync { files } => files.iter().map(|file| (*file, 0, u64::MAX)).collect(),
            DiskCommand::List
            | DiskCommand::Read { .. }
            | DiskCommand::Allocate { .. }
            | DiskCommand::Truncate { .. }
            | DiskCommand::ReadRanges { .. }
            | DiskCommand::Discard { .. }
            | DiskCommand::Remove { .. } => Vec::new(),
        };
        self.apply_partially(operation, rng);
        let survival = Survival::draw(rng);
        for (file, from, to) in affected {
            let Some(existing) = self.files.get_mut(&file) else {
                continue;
            };
            let sectors = (from / SECTOR as u64) as u32..=((to - 1) / SECTOR as u64).min(u64::from(u32::MAX)) as u32;
            let total = existing.dirty.range(sectors.clone()).count() as u64;
            for (rank, (_, dirty)) in existing.dirty.range_mut(sectors).enumerate() {
                dirty.dropped |= !survival.keeps(rank as u64, total, rng);
                dirty.versions.clear();
            }
        }
        Some(Err(DiskError::Io("simulated medium error".to_owned())))
    }

    /// Applies a random part of an operation that was interrupted.
    pub(super) fn apply_partially(&mut self, operation: PendingOp, rng: &mut Rng) {
        match operation.command {
            DiskCommand::List | DiskCommand::Read { .. } | DiskCommand::ReadRanges { .. } => {}
            DiskCommand::Discard { file, mut ranges } => {
                ranges.retain(|_| rng.per_mille(500));
                // The result of an interrupted operation is never delivered.
                let _ = self.discard(file, &ranges);
            }
            DiskCommand::Sync { files } => {
                for file in files {
                    if let Some(existing) = self.files.get_mut(&file) {
                        existing.syncs = existing.syncs.saturating_sub(1);
                    }
                }
            }
            DiskCommand::Write { file, at, bytes, .. } => {
                let all = joined(&bytes);
                let survival = Survival::draw(rng);
                self.writes += 1;
                let write = self.writes;
                let Some(existing) = self.files.get_mut(&file) else {
                    return;
                };
                let (mut from, mut piece) = (0, 0);
                let pieces = all.len().div_ceil(SECTOR) as u64 + 1;
                while from < all.len() {
                    let boundary = SECTOR - (at as usize + from) % SECTOR;
                    let upto = all.len().min(from + boundary);
                    if survival.keeps(piece, pieces, rng) {
                        existing.write(at + from as u64, &all[from..upto], write);
                    }
                    from = upto;
                    piece += 1;
                }
            }
            DiskCommand::Allocate { file, len } => {
                if rng.per_mille(500) {
                    self.allocate(file, len);
                }
            }
            DiskCommand::Truncate { file, len } => {
                if rng.per_mille(500) {
                    self.truncate(file, len);
                }
            }
            DiskCommand::Remove { file } => {
                if rng.per_mille(500) {
                    self.remove(file);
                }
            }
        }
    }

    /// Simulates a process kill. The page cache survives, and operations in flight may be applied in part.
    pub fn kill(&mut self, rng: &mut Rng) -> Damage {
        let mut damage = Damage::default();
        for (_, operation) in std::mem::take(&mut self.pending) {
            damage.in_flight += u64::from(matches!(operation.command, DiskCommand::Write { .. }));
            self.apply_partially(operation, rng);
        }
        self.used_ops = UsedOpIds::default();
        for file in self.files.values_mut() {
            file.syncs = 0;
            file.dirty.values_mut().for_each(|dirty| dirty.versions.clear());
            damage.unsynced += file.dirty.len() as u64;
        }
        damage
    }

    /// Simulates a power loss. A random subset of the unsynced sectors survives.
    pub fn power_loss(&mut self, rng: &mut Rng) -> Damage {
        let mut damage = self.kill(rng);
        for file in self.files.values_mut() {
            if !file.cut.is_empty() && rng.per_mille(500) {
                let tail = std::mem::take(&mut file.cut);
                file.cache.extend_from_slice(&tail);
            }
            file.cut.clear();
            let survival = Survival::draw(rng);
            let total = file.dirty.len() as u64;
            for (rank, (number, dirty)) in std::mem::take(&mut file.dirty).into_iter().enumerate() {
                if dirty.dropped || !survival.keeps(rank as u64, total, rng) {
                    damage.lost += 1;
                    file.put_sector(number, &dirty.durable);
                    file.holes.remove(&number);
                }
            }
        }
        damage
    }
}

/// Selects the dirty sectors that survive a crash. Independent coin flips alone would almost never keep all or none of
/// a large range.
#[derive(Clone, Copy, Debug)]
enum Survival {
    All,
    Nothing,
    Some(u64),
    First(u64),
    Last(u64),
}

impl Survival {
    fn draw(rng: &mut Rng) -> Self {
        match rng.below(10) {
            0 | 1 => Survival::All,
            2..=4 => Survival::Nothing,
            5 | 6 => Survival::Some(rng.between(100, 900)),
            7 | 8 => Survival::First(rng.below(1_000)),
            _ => Survival::Last(rng.below(1_000)),
        }
    }

    fn keeps(self, rank: u64, total: u64, rng: &mut Rng) -> bool {
        match self {
            Survival::All => true,
            Survival::Nothing => false,
            Survival::Some(per_mille) => rng.per_mille(per_mille),
            Survival::First(share) => rank < total * share / 1_000,
            Survival::Last(share) => rank >= total * share / 1_000,
        }
    }
}
