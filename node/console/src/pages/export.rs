//! Downloads: the matches of a search as JSON Lines, and the bytes of one key or value.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use tidelog_client::scan::PARTITIONS_MAX;
use tidelog_rest::encoded;
use tidelog_service::http::{Response, StatusCode};
use tokio::sync::mpsc;

use crate::context::Cx;
use crate::params::Params;
use crate::problem::Problem;
use crate::record_json::to_json;
use crate::records::search::{Search, partitions, read_one};
use crate::records::window::Decoder;
use crate::sessions::Session;

const CHUNK_RECORDS: usize = 1_000;
const CONTENT_TYPE: &str = "application/octet-stream";

fn attachment(file_name: &str) -> Response {
    let disposition = format!("attachment; filename=\"{}\"", encoded(file_name));
    Response::new(StatusCode::OK).header("content-disposition", &disposition)
}

pub(crate) async fn part(cx: &Cx) -> Result<Response, Problem> {
    let record = read_one(&mut cx.client().await?, &cx.query).await?;
    let (part, data) = if cx.query.text("part") == "key" { ("key", record.key) } else { ("value", record.value) };
    let data = data.ok_or_else(|| Problem::not_found(format!("The {part} of this message is null.")))?;
    let file_name = format!("{}-{}-{}-{part}.bin", record.topic, record.partition, record.offset.0);
    Ok(attachment(&file_name).body(CONTENT_TYPE, data))
}

/// A search over any number of partitions, as a series of scans.
struct Export {
    session: Rc<Session>,
    decoder: Option<Decoder>,
    query: Params,
    /// The partitions of the current scan and of those that follow.
    partitions: Range<i32>,
    search: Search,
}

impl Export {
    /// Returns the next lines, or `None` at the end. Between calls it holds no client, however slow the download.
    async fn next(&mut self) -> Result<Option<String>, Problem> {
        if self.search.is_complete {
            self.partitions.start = self.partitions.start.saturating_add(PARTITIONS_MAX);
            if self.partitions.is_empty() || self.partitions.start as usize >= self.search.scan.partition_count() {
                return Ok(None);
            }
            self.search = Search::new(&self.query, self.partitions.clone(), self.decoder.clone())?;
        }
        let records = self.search.next(&mut self.session.clients.lease().await?, CHUNK_RECORDS).await?;
        self.search.require_all_partitions()?;
        Ok(Some(records.iter().map(|it| tidelog_text::escape(&to_json(it).to_string()).into_owned() + "\n").collect()))
    }
}

/// Streams all matches. An error after the first chunk breaks off the response, so the download fails visibly.
pub(crate) async fn messages(cx: &Cx) -> Result<Response, Problem> {
    let partitions = partitions(&cx.query)?;
    // Producing the records again must keep their order, although a page shows the newest first.
    let from = if let "" | "newest" = cx.query.text("from") { "oldest" } else { cx.query.text("from") };
    let query = cx.query.with("from", from).with("live", "");
    let search = Search::new(&query, partitions.clone(), Decoder::of(cx))?;
    let mut export = Export { session: Rc::clone(&cx.session), decoder: Decoder::of(cx), query, partitions, search };
    let mut next = export.next().await?.map(Ok);
    export.search.require_partition(&cx.query, export.partitions.start)?;
    let (sender, chunks) = mpsc::channel(1);
    tokio::task::spawn_local(async move {
        while let Some(chunk) = next {
            let has_failed = chunk.is_err();
            if sender.send(chunk.map(Bytes::from)).await.is_err() || has_failed {
                return;
            }
            next = export.next().await.map_err(|problem| io::Error::other(problem.message)).transpose();
        }
    });
    Ok(attachment(&format!("{}.jsonl", cx.name()?)).stream(CONTENT_TYPE, chunks))
}
