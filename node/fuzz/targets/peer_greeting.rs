//! Both sides of the greeting between brokers. Each side accepts only the expected bytes.
#![no_main]

// The greeting is private to the node. This crate stands in for the broker, which takes long to build.
extern crate self as tidelog_broker;

#[path = "../../service/src/advertise.rs"]
mod advertise;
#[allow(dead_code, reason = "the node uses the rest")]
#[path = "../../server/src/peer/hello.rs"]
mod hello;

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use hello::{CONTROL_LANE_VERSION, Caller, DATA_LANE_VERSION, MAGIC, OPENING_VERSION, PeerIdentity, Rejection};
use tidelog_protocol::id::{ClusterId, DirectoryId, NodeId};
use tokio::io::{join, sink};

mod peer_links {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Lane {
        Control,
        Data,
    }

    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Introduction {
        pub cluster: tidelog_protocol::id::ClusterId,
        pub address: crate::advertise::Advertise,
        pub is_listed: bool,
    }
}

mod peer_settings {
    pub fn peer_address(address: &crate::advertise::Advertise) -> crate::advertise::Advertise {
        address.clone()
    }
}

const OWN: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const CHALLENGE: u64 = 7;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let header = |version: u16| [&MAGIC[..], &version.to_be_bytes(), &PEER.0.to_be_bytes()].concat();

    let authorize = |caller: &Caller| match caller.identity.node {
        PEER => Ok(()),
        node => Err(Rejection::JoinRefused(node)),
    };
    if let Ok(caller) = run(hello::accept(&mut join(data, sink()), OWN, CHALLENGE, authorize)) {
        let version = match caller.lane {
            peer_links::Lane::Control => CONTROL_LANE_VERSION,
            peer_links::Lane::Data => DATA_LANE_VERSION,
        };
        let ids = [caller.identity.directory.0, caller.introduction.cluster.0].concat();
        let greeting = [&header(version)[..], &OWN.0.to_be_bytes(), &CHALLENGE.to_be_bytes(), &ids].concat();
        assert!(data.starts_with(&greeting));
    }

    let identity = PeerIdentity { node: OWN, directory: DirectoryId::ZERO };
    let address = advertise::Advertise { host: "host".to_owned(), port: 1 };
    let introduction = peer_links::Introduction { cluster: ClusterId::ZERO, address, is_listed: true };
    let own = Caller { identity, introduction, lane: peer_links::Lane::Control };
    let connected = run(hello::connect(&mut join(data, sink()), &own, PEER));
    let result_code =
        data.strip_prefix(&header(OPENING_VERSION)[..]).and_then(|rest| rest.get(size_of_val(&CHALLENGE)));
    assert_eq!(connected.is_ok(), result_code == Some(&0));
});

fn run<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("the greeting waits after the end of the stream"),
    }
}
