//! Asks the Connect worker which topics its connectors use (KIP-558). A standalone worker stores that in no topic.

use tidelog_service::losses::Loss;

use super::rest::{RestClient, connector_path};
use crate::client::{ClientArgs, Service};

/// Returns the uses of `topics`. There are none if the cluster has no known worker, or that does not respond.
pub(crate) fn find(client: &ClientArgs, topics: &[String]) -> Vec<Loss> {
    let ask = || {
        let properties = client.properties().ok()?;
        let mut worker = RestClient::new(&Service::CONNECT.url(None, &properties).ok()?, &properties).ok()?;
        let connectors = worker.find("list the connectors", "/connectors").ok()??;
        let mut uses = Vec::new();
        for name in connectors.as_array()?.iter().filter_map(|name| name.as_str()) {
            let Ok(Some(used)) = worker.find("list topics", &connector_path(name, "/topics")) else { continue };
            let is_used =
                |topic: &&String| used[name]["topics"].as_array().is_some_and(|all| all.iter().any(|it| it == *topic));
            let user = format!("connector {name}");
            uses.extend(
                topics.iter().filter(is_used).map(|topic| Loss::Use { topic: topic.clone(), user: user.clone() }),
            );
        }
        Some(uses)
    };
    ask().unwrap_or_default()
}
