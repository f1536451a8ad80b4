//! A request for a feature that tidelog lacks fails at once, with a code that clients treat as final and a message.

use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;

use super::Client;
use crate::support::requests::{body_of, error_of};

fn with<T: Default>(set: impl FnOnce(&mut T)) -> T {
    let mut message = T::default();
    set(&mut message);
    message
}

#[track_caller]
fn assert_error((code, message): (i16, &Option<String>), expected: ErrorCode, text: &str) {
    assert_eq!(error_of(code), expected);
    assert!(message.as_ref().is_some_and(|message| message.contains(text)), "{message:?}");
}

#[test]
fn sasl_on_a_plaintext_listener_is_rejected_and_logged() {
    let mut client = Client::of_one();
    client.cluster.notes.clear();
    let it = body_of!(SaslHandshake, client.ask(1, SaslHandshakeRequest::default()));
    assert_eq!((error_of(it.error_code), it.mechanisms.len()), (ErrorCode::IllegalSaslState, 0));
    let [(_, note)] = &client.cluster.notes[..] else { panic!("{:?}", client.cluster.notes) };
    assert!(note.contains("SASL"), "{note}");
}

#[test]
fn changes_to_acls_fail_for_each_item_without_an_authorizer() {
    let mut client = Client::of_one();
    let request = with::<CreateAclsRequest>(|it| it.creations = vec![AclCreation::default(); 2]);
    let [_, it] = &body_of!(CreateAcls, client.ask(3, request)).results[..] else { panic!("one result per ACL") };
    assert_error((it.error_code, &it.error_message), ErrorCode::SecurityDisabled, "Authorizer");

    let request = with::<DeleteAclsRequest>(|it| it.filters.push(DeleteAclsFilter::default()));
    let it = &body_of!(DeleteAcls, client.ask(3, request)).filter_results[0];
    assert_error((it.error_code, &it.error_message), ErrorCode::SecurityDisabled, "Authorizer");
}
