//! `tidelog backup create`.

use std::path::PathBuf;

use clap::Args;
use tidelog_broker::backup::{self, BackupId, CreateOptions, Error, Host as _, Summary};
use tidelog_protocol::time::Duration;
use tidelog_service::host::random;

use super::host::{CommandHost, Stores};
use super::{describe, time_text};
use crate::client::{ClientArgs, print_result};
use crate::error::CommandError;
use crate::values;

const CHUNK_BYTES: usize = 8 * 1024 * 1024;

#[derive(Clone, Debug, Args)]
pub(super) struct CreateArgs {
    /// Write to this folder, or to the store that the rsm.config.* settings in this file name
    #[arg(long, value_name = "STORE")]
    store: PathBuf,
    /// Read the remote segments of tiered topics from this store, which is given in the same way
    #[arg(long, value_name = "STORE")]
    remote_store: Option<PathBuf>,
    /// Read at most this many bytes per second, as in 50MB [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = values::size::<u64>(1_000..=1 << 40))]
    rate: Option<u64>,
    /// Copy everything, and use no data of earlier backups
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) fn run(args: &CreateArgs) -> Result<(), CommandError> {
    args.client.run_on_brokers(args.client.config(), async |driver| {
        let mut stores = Stores::open(&args.store, true)?;
        args.remote_store.iter().try_for_each(|path| stores.set_remote(path, false))?;
        let host = &mut CommandHost::with_client(stores, driver);
        let id = BackupId::new(host.now().wall, u64::from_le_bytes(random()));
        let timeout = Duration::from_secs(args.client.timeout.into());
        let options = CreateOptions { id, timeout, rate: args.rate, is_full: args.full, chunk_bytes: CHUNK_BYTES };
        let summary = backup::create(host, options).await.map_err(|error| match error {
            Error::Changed(..) => format!("could not create a backup: {error}; see `tidelog cluster health`, or raise --timeout"),
            _ => format!("could not create a backup: {error}"),
        })?;
        let Summary { topics, partitions, bytes, new_bytes, .. } = summary;
        let text = format!(
            "created backup {id} at {}: {topics} topics, {partitions} partitions, {bytes} bytes, {new_bytes} of them new",
            time_text(summary.time_ms)
        );
        print_result(args.client.json, &describe(id, &summary, host.now().wall), &text)
    })
}
