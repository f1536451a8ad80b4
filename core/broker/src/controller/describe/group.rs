//! Lists a group's configs for DescribeConfigs, and the resources that have configs for ListConfigResources.

use super::{BROKER, BROKER_LOGGER, BrokerDetails, CLIENT_METRICS, Described, GROUP, Synonym, TOPIC};
use crate::collections::SharedSort;
use crate::controller::configs::{ConfigType, Source};
use crate::controller::group_configs::{BOUNDED_CONFIGS, GroupProtocolSettings, PLAIN_CONFIGS};
use crate::controller::image::Image;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse, ListedConfigResource};

/// Returns all configs of a group, which need not exist, ascending by name.
pub(super) fn configs(image: &Image, group: &str, details: &BrokerDetails<'_>) -> Vec<Described> {
    let defaults = GroupProtocolSettings::default();
    let settings = details.groups.unwrap_or(&defaults);
    let configs = image.group_configs.get(group);
    let own = |name: &str| configs?.get(name);
    let bounded = BOUNDED_CONFIGS.iter().map(|config| {
        let synonym = |name: &'static str, value: u32, source| Synonym::new(name, Some(value.to_string()), source);
        let [broker_name, ..] = config.broker_names;
        let startup = (config.setting)(settings).default;
        let default = (config.setting)(&defaults).default;
        let is_set = details.startup.contains_key(broker_name) || startup != default;
        let synonyms = [
            own(config.name).map(|_| synonym(config.name, config.value(configs, settings), Source::Group)),
            is_set.then(|| synonym(broker_name, startup, Source::Startup)),
            Some(synonym(broker_name, default, Source::Default)),
        ];
        Described::new(config.name, ConfigType::Int.code(), config.doc, synonyms.into_iter().flatten())
    });
    let plain = PLAIN_CONFIGS.iter().map(|config| {
        let set = own(config.name).map(|it| Synonym::new(config.name, Some(config.kind.canonical(it)), Source::Group));
        let default = Synonym::new(config.name, Some(config.default), Source::Default);
        Described::new(config.name, config.kind.code(), config.doc, set.into_iter().chain([default]))
    });
    let mut described: Vec<Described> = bounded.chain(plain).collect();
    described.shared_sort_by(|left, right| left.name.cmp(&right.name));
    described
}

/// Handles a ListConfigResources request. Version 0 lists only client metrics subscriptions, of which there are none.
pub(crate) fn list_resources(
    image: &Image,
    request: &ListConfigResourcesRequest,
    version: i16,
) -> ListConfigResourcesResponse {
    let supported: &[i8] = if version == 0 { &[] } else { &[GROUP, CLIENT_METRICS, BROKER_LOGGER, BROKER, TOPIC] };
    let requested = &request.resource_types;
    let mut response = ListConfigResourcesResponse::default();
    if requested.iter().any(|kind| !supported.contains(kind)) {
        response.error_code = ErrorCode::UnsupportedVersion.code();
        return response;
    }
    for &kind in supported.iter().filter(|kind| requested.is_empty() || requested.contains(kind)) {
        let names: Vec<String> = match kind {
            GROUP => image.group_configs.keys().cloned().collect(),
            TOPIC => image.topics.values().map(|topic| topic.name.clone()).collect(),
            BROKER | BROKER_LOGGER => {
                image.brokers().keys().filter(|node| !image.is_fenced(**node)).map(ToString::to_string).collect()
            }
            _ => Vec::new(),
        };
        response
            .config_resources
            .extend(names.into_iter().map(|name| ListedConfigResource { resource_name: name, resource_type: kind }));
    }
    response
}
