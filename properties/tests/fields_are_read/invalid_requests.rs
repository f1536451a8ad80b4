//! The requests that every broker must reject.

use tidelog_properties::fields::invalid_requests::all;
use tidelog_protocol::kafka::messages::{
    CreatableTopicResult, CreateTopicsResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use tidelog_protocol::kafka::{
    ErrorCode, FrameReader, RequestBody, RequestHeader, ResponseBody, SUPPORTED, decode_request, encode_request,
};

use super::{broker, round_trip};

/// The checker looks requests up by equality, so one that decodes differently would never be checked.
#[test]
fn requests_survive_encoding() {
    for request in all() {
        let api_key = request.api_key();
        let (_, _, api_version) = *SUPPORTED.iter().find(|(api, ..)| *api == api_key).expect("the API is supported");
        let header = RequestHeader { api_key, api_version, correlation_id: 1, client_id: None };
        let mut reader = FrameReader::new();
        encode_request(&header, request).iter().for_each(|bytes| reader.feed(bytes));
        let frame = reader.next_frame().expect("the frame is valid").expect("the frame is complete");
        assert_eq!(decode_request(frame).expect("the request decodes").body, *request);
    }
}

#[test]
fn wrong_or_missing_error_is_reported() {
    let verdict = |request: &RequestBody, response: ResponseBody| {
        let mut fields = broker();
        round_trip(&mut fields, request.clone(), response);
        fields.violations().pop().map(|violation| violation.sentence)
    };
    // The first request creates a topic with an empty name.
    let creation = |error: ErrorCode| {
        let topic = CreatableTopicResult {
            error_code: error.code(),
            error_message: (error != ErrorCode::None).then(|| error.to_string()),
            num_partitions: -1,
            replication_factor: -1,
            ..Default::default()
        };
        let response = CreateTopicsResponse { topics: vec![topic], ..Default::default() };
        verdict(all().next().expect("there are invalid requests"), response.into())
    };
    assert_eq!(creation(ErrorCode::InvalidTopicException), None);
    assert_eq!(creation(ErrorCode::RequestTimedOut), None);
    assert!(creation(ErrorCode::None).is_some());

    // No other check objects to these responses.
    let accepted_handshake = verdict(&SaslHandshakeRequest::default().into(), SaslHandshakeResponse::default().into());
    for message in [creation(ErrorCode::InvalidRequest), accepted_handshake] {
        assert!(message.as_ref().is_some_and(|it| it.contains("for the invalid request")), "{message:?}");
    }
}
