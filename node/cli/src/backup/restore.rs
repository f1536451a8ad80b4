//! `tidelog backup restore`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use tidelog_broker::backup::{Backup, Error, Restore, Token};
use tidelog_broker::membership::MEMBERS_MAX;
use tidelog_protocol::id::NodeId;
use tidelog_server::data_dir::RestoringDir;
use tidelog_server::error::StartError;
use tidelog_service::host::random;
use tidelog_service::info;

use super::host::{CommandHost, Stores, block_on};
use super::{Choice, StoreArgs, parse_choice, time_text};
use crate::client::print_result;
use crate::error::CommandError;

#[derive(Clone, Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// The backup to restore [default: latest]
    #[arg(value_parser = parse_choice)]
    backup: Option<Choice>,
    /// Restore the node with this id
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=i64::from(i32::MAX)))]
    node_id: u32,
    /// Write this data directory, which must be empty or missing
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Set the ids of all nodes of the new cluster, in its first restore [default: those of the original]
    #[arg(long, value_name = "N,...", value_delimiter = ',', conflicts_with = "token")]
    nodes: Vec<u32>,
    /// Restore another node of the cluster whose first restore has printed this token
    #[arg(long, value_parser = parse_token)]
    token: Option<Token>,
    /// Write the remote segments of tiered topics to this store, which the new brokers must use [default: for a single
    /// node, the folder `remote` in its data directory]
    #[arg(long, value_name = "STORE")]
    remote_store: Option<PathBuf>,
}

fn parse_token(text: &str) -> Result<Token, &'static str> {
    Token::parse(text.trim()).ok_or("expected the token that the first restore has printed, unchanged")
}

fn join<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}

fn directory_error(error: StartError) -> CommandError {
    match error {
        StartError::NotEmpty { directory, found } => {
            format!("{} is not empty (it contains {found}): restore to an empty directory", directory.display())
        }
        error => error.to_string(),
    }
    .into()
}

/// Returns the token of an interrupted restore of this directory, unless the flags contradict it.
fn interrupted(args: &RestoreArgs) -> Result<Option<Token>, CommandError> {
    let Some(text) = RestoringDir::interrupted(&args.data_dir).map_err(directory_error)? else { return Ok(None) };
    let nodes: BTreeSet<NodeId> = args.nodes.iter().copied().map(NodeId).collect();
    let is_same = |token: &Token| {
        text == identity(token, args.node_id)
            && args.token.as_ref().is_none_or(|given| given == token)
            && (nodes.is_empty() || nodes == *token.nodes())
    };
    let token = text.split_whitespace().nth(1).and_then(Token::parse).filter(is_same);
    let directory = args.data_dir.display();
    token
        .map(Some)
        .ok_or_else(|| format!("{directory} has another unfinished restore: repeat that one, or empty it").into())
}

fn identity(token: &Token, node: u32) -> String {
    format!("token {token} node {node}\n")
}

pub(super) fn run(args: &RestoreArgs) -> Result<(), CommandError> {
    let host = &mut CommandHost::new(Stores::open(&args.store.store, false)?);
    let earlier = interrupted(args)?;
    let known = earlier.as_ref().or(args.token.as_ref());
    let named = args.backup.unwrap_or_default().0;
    if let Some((id, token)) = named.zip(known).filter(|(id, token)| *id != token.backup) {
        return Err(format!("this restore has begun with backup {}, not {id}", token.backup).into());
    }
    let backup = block_on(Backup::open(host, known.map(|token| token.backup).or(named)))?;
    let nodes = match &args.nodes[..] {
        [] => backup.image.controllers().keys().copied().collect(),
        nodes => nodes.iter().copied().map(NodeId).collect(),
    };
    let token = known.cloned().or_else(|| Token::new(backup.id, u64::from_le_bytes(random()), nodes));
    let token =
        token.ok_or_else(|| format!("invalid --nodes: expected at most {MEMBERS_MAX} ids up to {}", i32::MAX))?;
    let node = NodeId(args.node_id);
    let nodes = join(token.nodes());
    let restore = Restore::new(&backup, &token, node).ok_or_else(|| {
        format!("node {node} is not among the nodes {nodes}: choose another --node-id, or set --nodes")
    })?;
    let damaged = |error| match error {
        Error::Damaged(text) => Error::Damaged(format!(
            "{text}; restore an earlier backup, and take newer topics from this one with `tidelog topic restore`"
        )),
        error => error,
    };
    restore.check().map_err(damaged)?;

    let is_alone = token.nodes().len() == 1;
    let remote = args.remote_store.clone().or_else(|| is_alone.then(|| args.data_dir.join("remote")));
    let remote = if backup.has_remote_segments() { remote } else { None };
    if backup.has_remote_segments() && remote.is_none() && args.token.is_none() {
        return Err("the backup has tiered topics: pass the new brokers' object store as --remote-store"
            .to_owned()
            .into());
    }
    args.remote_store.iter().try_for_each(|path| host.stores.set_remote(path, remote.is_some()))?;
    let directory = RestoringDir::begin(&args.data_dir, &identity(&token, args.node_id)).map_err(directory_error)?;
    if !is_alone && args.token.is_none() {
        info!("the other nodes can be restored meanwhile with --token {token}");
    }
    host.stores.set_data_dir(&args.data_dir);
    if let Some(path) = &remote {
        host.stores.set_remote(path, true)?;
        block_on(restore.write_remote(host))?;
    }
    let bytes = block_on(async { restore.write_directory(host, earlier.is_some()).await.map_err(damaged) })?;
    directory.finish(node, restore.directory, Restore::BOOTS).map_err(directory_error)?;
    report(args, &backup, &restore, &token, bytes)
}

fn report(
    args: &RestoreArgs,
    backup: &Backup,
    restore: &Restore<'_>,
    token: &Token,
    bytes: u64,
) -> Result<(), CommandError> {
    let node = args.node_id;
    let cluster = restore.image.cluster();
    let founders: Vec<NodeId> = restore.bootstrap.voters().collect();
    let time = time_text(backup.summary.time_ms);
    let mut lines =
        vec![format!("restored node {node} of the new cluster {cluster} from backup {} of {time}", backup.id)];
    let mut flags = format!("--node-id {node} --data-dir {}", args.data_dir.display());
    if token.nodes().len() > 1 {
        lines.push(format!("restore each of the nodes {} once, with --token {token}", join(token.nodes())));
        let list: Vec<String> = founders.iter().map(|node| format!("{node}@HOST:PORT")).collect();
        flags += &match founders.contains(&NodeId(node)) {
            true => format!(" --cluster {}", list.join(",")),
            false => " --join HOST:PORT".to_owned(),
        };
    }
    lines.push(format!("start this node with `tidelog node {flags}` and its other settings"));
    lines.push("the cluster is paused until you run `tidelog backup resume`".to_owned());
    let value = json!({
        "backup": backup.id.to_string(),
        "time": time,
        "cluster": cluster.to_string(),
        "node": node,
        "nodes": token.nodes().iter().map(|node| node.0).collect::<Vec<_>>(),
        "founders": founders.iter().map(|node| node.0).collect::<Vec<_>>(),
        "token": token.to_string(),
        "bytes": bytes,
    });
    if args.store.json {
        return print_result(true, &value, "");
    }
    lines.iter().try_for_each(|line| print_result(false, &value, line))
}
