//! HDFS, through WebHDFS.

use percent_encoding::percent_decode_str;
use tidelog_connectors_common::settings::{Compatibility, ConfigError, Reader, list, password, string};
use tidelog_sdk::{Key, Result};
use url::Url;

use super::Service;
use super::network::{Network, parse_url};
use crate::names;
use crate::store::Store;
use crate::store::webhdfs::WebHdfs;

pub(crate) struct Hdfs {
    network: Network,
    name_nodes: Vec<String>,
    root: String,
    login: String,
}

impl Service for Hdfs {
    const SINK: &[&str] =
        &["io.confluent.connect.hdfs.HdfsSinkConnector", "io.confluent.connect.hdfs3.Hdfs3SinkConnector"];
    const SOURCE: &[&str] =
        &["io.confluent.connect.hdfs3.Hdfs3SourceConnector", "io.confluent.connect.hdfs2.Hdfs2SourceConnector"];
    const PREFIX: &str = "hdfs.";
    const COMPATIBILITY: Compatibility = Compatibility {
        ignored: &[
            "connect.hdfs.keytab",
            "connect.hdfs.principal",
            "hadoop.conf.dir",
            "hadoop.home",
            "hdfs.namenode.principal",
            "hive.conf.dir",
            "hive.database",
            "hive.home",
            "hive.metastore.uris",
            "hive.table.name",
            "kerberos.ticket.renew.period.ms",
            "logs.dir",
        ],
        fixed: &[("hdfs.authentication.kerberos", "false"), ("hive.integration", "false")],
        refused: &[("topic.capture.groups.regex", "rename topics with the RegexRouter transform")],
    };

    fn keys() -> Vec<Key> {
        let keys = vec![
            list("hdfs.url", "The HTTP address of each NameNode, as [s]webhdfs://HOST:PORT[/DIRECTORY]."),
            string("hdfs.user", "The user, on a cluster without Kerberos."),
            password("hdfs.delegation.token", "A delegation token, on a cluster with Kerberos."),
        ];
        Network::keys("hdfs.", keys)
    }

    fn read(config: &Reader<'_>) -> Self {
        let key = if config.get("store.url").is_some() { "store.url" } else { "hdfs.url" };
        let urls: Vec<Url> = config.list(key).into_iter().filter_map(|text| config.ok(name_node(key, text))).collect();
        let first = urls.first().filter(|first| urls.iter().all(|url| url.path() == first.path()));
        let first = config.ok_at(key, first.ok_or("list the NameNodes, all with the same directory"));
        let root = percent_decode_str(first.map_or("", Url::path).trim_matches('/')).decode_utf8_lossy().into_owned();
        if config.get("topics.dir").is_some_and(|directory| directory.contains("${")) {
            config.fail("topics.dir", "variables are not supported: name one directory");
        }
        // A commit with such a name could never be published.
        let in_names =
            ["topics.dir", "path.format", "file.delim", "tombstone.encoded.partition", "format.bytearray.extension"];
        for key in in_names.into_iter().filter(|key| config.get(key).is_some_and(|text| text.contains(':'))) {
            config.fail(key, "HDFS allows no colon in a name");
        }
        let parameter = |name, key| Some(format!("&{name}={}", names::escape(config.get(key)?)));
        let login = parameter("delegation", "hdfs.delegation.token").or(parameter("user.name", "hdfs.user"));
        let name_nodes = urls.iter().map(|url| url.origin().ascii_serialization()).collect();
        Self { network: Network::read(config, "hdfs."), name_nodes, root, login: login.unwrap_or_default() }
    }

    fn open(self) -> Result<Box<dyn Store>> {
        let Self { network, name_nodes, root, login } = self;
        Ok(Box::new(WebHdfs { transport: network.open(None)?, name_nodes, active: 0.into(), root, login }))
    }
}

fn name_node(key: &str, text: &str) -> Result<Url, ConfigError> {
    let has_port = Url::parse(text).is_ok_and(|url| url.port().is_some());
    match text.split_once("://") {
        Some(("webhdfs", rest)) if has_port => parse_url(key, &format!("http://{rest}")),
        Some(("swebhdfs", rest)) if has_port => parse_url(key, &format!("https://{rest}")),
        Some(("http" | "https", _)) => parse_url(key, text),
        _ => Err(ConfigError::new(key, "use the NameNode's HTTP address with its port, such as webhdfs://HOST:9870")),
    }
}
