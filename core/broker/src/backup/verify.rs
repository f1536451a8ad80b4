//! Reads a whole backup, and notes its damaged chunks for later backups.

use std::collections::BTreeSet;

use super::contents::{Backup, decode_machine, describe};
use super::extents::{BadExtents, ExtentReader};
use super::format::{File, Kind};
use super::host::{Host, Io};
use super::{Error, damage};
use crate::id::RaftGroupId;

impl Backup {
    /// Reads and checks all files, and returns each problem. [`Self::omissions`] has what the backup never had.
    ///
    /// # Errors
    /// If the store fails as a whole.
    pub async fn verify(&self, host: &mut dyn Host) -> Result<Vec<Error>, Error> {
        let io = &mut Io::new(host);
        let mut bad = self.corrected.clone();
        let mut problems = Vec::new();
        let groups: Vec<RaftGroupId> = self.groups().collect();
        let mut states = self.state_reader(&bad, &groups);
        for group in groups {
            match self.verify_state(io, &mut bad, &mut states, group).await {
                Err(error @ Error::Damaged(_)) => problems.push(error),
                result => result?,
            }
        }
        let files: Vec<&File> = self.files.values().filter(|file| file.kind() != Kind::State).collect();
        self.check(io, &mut bad, &files).await?;

        let mut chunks = BTreeSet::new();
        for file in self.files.values() {
            let what = describe(&self.image, file);
            let is_whole = file.extents.iter().all(|extent| bad.problem(extent).is_some());
            let part = if is_whole { "" } else { "part of " };
            for extent in &file.extents {
                let text = match (bad.problem(extent), bad.corrected(extent)) {
                    (Some(problem), _) => format!("lacks {part}{what}: {problem}"),
                    (None, Some(problem)) => format!("has damage in {what}, which a restore corrects: {problem}"),
                    (None, None) => continue,
                };
                problems.push(Error::Damaged(format!("backup {} {text}", self.id)));
                // A later backup sees by itself which chunks are missing, and it reuses no state blobs.
                if self.chunks.0.contains_key(&extent.chunk()) && file.kind() != Kind::State {
                    chunks.insert(extent.chunk());
                }
            }
        }
        problems.dedup();
        for chunk in chunks {
            if !damage::note(io, chunk).await {
                let text = "the damage cannot be noted in the store, so the next `tidelog backup create` needs --full";
                problems.insert(0, Error::Damaged(text.to_owned()));
                break;
            }
        }
        Ok(problems)
    }

    /// Checks the next state blob of `states`, and that the manifest has the files that it names.
    async fn verify_state(
        &self,
        io: &mut Io<'_>,
        bad: &mut BadExtents,
        states: &mut ExtentReader,
        group: RaftGroupId,
    ) -> Result<(), Error> {
        let Ok(mut log) = self.next_log(io, bad, states, group).await? else { return Ok(()) };
        decode_machine(group, log.state())?;
        for file in log.files() {
            self.local_file(group, &file)?;
        }
        for (_, segment) in log.remote_segments() {
            self.remote_file(group, Kind::RemoteSegment, &segment)?;
            self.remote_file(group, Kind::RemoteSummary, &segment)?;
        }
        Ok(())
    }
}
