//! A minimal blocking Kafka client on one TCP connection with `TCP_NODELAY`.
//!
//! It does no batching, retries or metadata handling, so it adds little to the broker's own latency. Invalid responses
//! and connection failures are returned as errors.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tidelog_core::kafka::{RequestBody, RequestHeader, ResponseBody, decode_response, encode_request};

use crate::requests;

/// How long to wait for every partition of a new topic to have a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// One connection to a broker.
#[derive(Debug)]
pub struct Client {
    stream: TcpStream,
    next: i32,
}

impl Client {
    /// Connects to the broker at `address`.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, next: 1 })
    }

    /// Returns a second handle to the connection, so that one thread can read while another writes.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn split(&self) -> io::Result<Self> {
        let stream = self.stream.try_clone()?;
        Ok(Self { stream, ..*self })
    }

    /// Sends a frame encoded by [`requests::frame`].
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.stream.write_all(frame)
    }

    /// Reads the next response, which must belong to the request with header `to`.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error, an invalid response or a wrong correlation id.
    pub fn receive(&mut self, to: &RequestHeader) -> io::Result<ResponseBody> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame)?;
        let response = decode_response(Bytes::from(frame), to.api_key, to.api_version).map_err(io::Error::other)?;
        if response.correlation_id == to.correlation_id {
            Ok(response.body)
        } else {
            Err(io::Error::other("the response has an unexpected correlation id"))
        }
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    ///
    /// See [`Client::receive`].
    pub fn call(&mut self, body: &RequestBody) -> io::Result<ResponseBody> {
        self.call_version(body, requests::version(body))
    }

    /// Like [`Client::call`], with this version of the API.
    ///
    /// # Errors
    ///
    /// See [`Client::receive`].
    pub fn call_version(&mut self, body: &RequestBody, api_version: i16) -> io::Result<ResponseBody> {
        let header = RequestHeader { api_version, ..requests::header(body, self.next) };
        self.next = self.next.wrapping_add(1);
        self.send(&encode_request(&header, body).concat())?;
        self.receive(&header)
    }

    /// Creates a topic and waits until every partition has a leader.
    ///
    /// # Errors
    ///
    /// Fails if a request fails, the broker rejects the topic, or a leader is still missing after 30 seconds.
    pub fn create_topic(&mut self, topic: &str, partitions: i32, factor: i16) -> io::Result<()> {
        let ResponseBody::CreateTopics(created) = self.call(&requests::create(topic, partitions, factor))? else {
            return Err(io::Error::other("unexpected response type"));
        };
        match created.topics.first() {
            Some(topic) if topic.error_code == 0 => {}
            rejected => return Err(io::Error::other(format!("cannot create the topic: {rejected:?}"))),
        }
        let started = Instant::now();
        while started.elapsed() < LEADER_TIMEOUT {
            let ResponseBody::Metadata(response) = self.call(&requests::metadata(topic))? else {
                return Err(io::Error::other("unexpected response type"));
            };
            let with_leader = response.topics.first().map_or(0, |topic| {
                let with_leader = |partition: &&_| has_leader(partition);
                topic.partitions.iter().filter(with_leader).count()
            });
            if i32::try_from(with_leader) == Ok(partitions) {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(1));
        }
        Err(io::Error::other("some partitions still have no leader after 30 s"))
    }
}

fn has_leader(partition: &tidelog_core::kafka::messages::MetadataResponsePartition) -> bool {
    partition.error_code == 0 && partition.leader_id >= 0
}

/// Extracts the base offset or the error code from the response to a single-partition Produce.
///
/// # Errors
///
/// Fails if this is not such a response.
pub fn produced(response: &ResponseBody) -> io::Result<Result<i64, i16>> {
    let ResponseBody::Produce(response) = response else {
        return Err(io::Error::other("unexpected response type"));
    };
    let topic = response.responses.first();
    let partition = topic.and_then(|topic| topic.partition_responses.first());
    let partition = partition.ok_or_else(|| io::Error::other("the Produce response has no partitions"))?;
    Ok(match partition.error_code {
        0 => Ok(partition.base_offset),
        code => Err(code),
    })
}

/// Like [`produced`], but treats an error code as a failure.
///
/// # Errors
///
/// Fails unless this is a successful Produce response.
pub fn base_offset(response: &ResponseBody) -> io::Result<i64> {
    produced(response)?.map_err(|code| io::Error::other(format!("produce failed with error {code}")))
}
