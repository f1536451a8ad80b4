//! `tidelog backup verify`.

use tidelog_broker::backup::{self, Backup, BackupId, Error, Host as _, Summary};

use super::host::{CommandHost, Stores, block_on};
use super::losses::Losses;
use super::{Choice, StoreArgs, describe};
use crate::client::print_result;
use crate::error::{CommandError, Failures};

pub(super) fn run(args: &StoreArgs, choice: Choice) -> Result<(), CommandError> {
    let host = &mut CommandHost::new(Stores::open(&args.store, false)?);
    let ids = match choice.0 {
        Some(id) => vec![Ok(id)],
        None => block_on(backup::list(host))?.latest_of_each(),
    };
    let mut failures = Failures::default();
    for id in ids {
        let result = id.map_err(CommandError::from).and_then(|id| verify(args, host, id, &mut failures));
        failures.report(result)?;
    }
    failures.finish()
}

fn verify(args: &StoreArgs, host: &mut CommandHost, id: BackupId, failures: &mut Failures) -> Result<(), CommandError> {
    let backup = block_on(Backup::open(host, Some(id)))?;
    let problems = block_on(backup.verify(host))?;
    let omissions = Losses::new(backup.omissions());
    let mut value = describe(id, &backup.summary, host.now().wall);
    value["problems"] = problems.iter().map(Error::to_string).collect();
    omissions.add_to(&mut value);
    let Summary { topics, bytes, .. } = &backup.summary;
    let mut lines = vec![match problems.len() {
        0 => format!("backup {id} is intact: {topics} topics, {bytes} bytes"),
        _ => format!(
            "backup {id} is damaged, and so may be others that share its data: run `tidelog backup create`. If the \
             cluster is lost, restore a backup that passes `verify`, or this one with --allow-partial"
        ),
    }];
    lines.extend(omissions.lines("the backup"));
    problems.into_iter().try_for_each(|problem| failures.report(Err(problem.into())))?;
    if args.json {
        return print_result(true, &value, "");
    }
    lines.iter().try_for_each(|line| print_result(false, &value, line))
}
