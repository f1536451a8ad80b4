//! Removes the denied items from a request and its response, so that the other items can be checked.
//! [`AccessModel`](crate::access::AccessModel) checks the denials.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, Response, ResponseBody};

use crate::access::authorization_errors;

const DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();
/// The authorizer also takes out a topic whose id it cannot resolve, and lists its result after the others.
const SET_ASIDE: [i16; 2] = [DENIED, ErrorCode::UnknownTopicId.code()];

fn remove<A, B>(items: &mut Vec<A>, results: &mut Vec<B>, is_denied: fn(&B) -> bool, matches: fn(&A, &B) -> bool) {
    items.retain(|item| !results.iter().any(|result| is_denied(result) && matches(item, result)));
    results.retain(|result| !is_denied(result));
}

/// Returns false if the request was denied as a whole.
pub(super) fn remove_denied(request: &mut RequestBody, response: &mut Response) -> bool {
    macro_rules! remove_topics {
        ($items:expr, $results:expr, $matches:expr) => {
            remove(
                $items,
                $results,
                |topic| topic.partitions.iter().any(|it| SET_ASIDE.contains(&it.error_code)),
                $matches,
            )
        };
    }
    match (request, &mut response.body) {
        // The checks of these allow for any error of an item.
        (RequestBody::Produce(_) | RequestBody::Metadata(_), _) => return true,
        (RequestBody::Fetch(request), ResponseBody::Fetch(it)) => {
            remove_topics!(&mut request.topics, &mut it.responses, |a, b| match a.topic_id {
                TopicId::ZERO => a.topic == b.topic,
                id => id == b.topic_id,
            });
        }
        (RequestBody::ListOffsets(request), ResponseBody::ListOffsets(it)) => {
            remove_topics!(&mut request.topics, &mut it.topics, |a, b| a.name == b.name);
        }
        (RequestBody::OffsetForLeaderEpoch(request), ResponseBody::OffsetForLeaderEpoch(it)) => {
            remove_topics!(&mut request.topics, &mut it.topics, |a, b| a.topic == b.topic);
        }
        (RequestBody::OffsetCommit(request), ResponseBody::OffsetCommit(it)) => {
            remove_topics!(&mut request.topics, &mut it.topics, |a, b| a.name == b.name && a.topic_id == b.topic_id);
        }
        (RequestBody::OffsetFetch(request), ResponseBody::OffsetFetch(it)) => {
            for (group, result) in request.groups.iter_mut().zip(&mut it.groups) {
                let Some(topics) = &mut group.topics else { continue };
                remove_topics!(topics, &mut result.topics, |a, b| a.name == b.name && a.topic_id == b.topic_id);
            }
        }
        (RequestBody::CreateTopics(request), ResponseBody::CreateTopics(it)) => remove(
            &mut request.topics,
            &mut it.topics,
            |topic| topic.error_code == DENIED || topic.topic_config_error_code == DENIED,
            |a, b| a.name == b.name,
        ),
        _ => {}
    }
    authorization_errors(response).is_empty()
}
