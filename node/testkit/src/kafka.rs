//! A blocking Kafka client that sends exactly the requests that a test specifies. It never retries.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

use tidelog_protocol::kafka::{RequestBody, RequestHeader, ResponseBody, decode_response, encode_request};

use crate::net::connect;

/// One connection to a broker, with the client id `test`.
pub struct Client<S = TcpStream> {
    /// The connection, for a test that sends bytes of its own.
    pub stream: S,
    next_correlation_id: i32,
}

impl Client {
    /// Opens a connection whose reads and writes fail after [`TIMEOUT`](crate::TIMEOUT).
    #[track_caller]
    pub fn connect(address: SocketAddr) -> Self {
        Self::try_connect(address).expect("connect to the broker")
    }

    /// Like [`Self::connect`], but returns an error if the broker refuses the connection.
    pub fn try_connect(address: SocketAddr) -> io::Result<Self> {
        connect(address).map(Self::new)
    }
}

impl<S: Read + Write> Client<S> {
    /// Uses a stream that the test has opened, such as one with TLS.
    pub fn new(stream: S) -> Self {
        Self { stream, next_correlation_id: 1 }
    }

    /// Encodes a request with the next correlation id.
    pub fn encode(&mut self, api_version: i16, body: &RequestBody) -> (RequestHeader, Vec<u8>) {
        let header = RequestHeader {
            api_key: body.api_key(),
            api_version,
            correlation_id: self.next_correlation_id,
            client_id: Some("test".to_owned()),
        };
        self.next_correlation_id += 1;
        let bytes = encode_request(&header, body).concat();
        (header, bytes)
    }

    /// Sends a request without waiting for the response.
    #[track_caller]
    pub fn send(&mut self, api_version: i16, body: &RequestBody) -> RequestHeader {
        self.try_send(api_version, body).expect("send the request")
    }

    fn try_send(&mut self, api_version: i16, body: &RequestBody) -> io::Result<RequestHeader> {
        let (header, bytes) = self.encode(api_version, body);
        self.stream.write_all(&bytes)?;
        self.stream.flush()?;
        Ok(header)
    }

    /// Reads the next response, which must belong to `request`.
    #[track_caller]
    pub fn receive(&mut self, request: &RequestHeader) -> ResponseBody {
        self.try_receive(request).expect("read the response")
    }

    /// Like [`Self::receive`], but returns an error if the connection ends. Its kind is [`io::ErrorKind::Other`] if the
    /// response had begun.
    #[track_caller]
    pub fn try_receive(&mut self, request: &RequestHeader) -> io::Result<ResponseBody> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame).map_err(io::Error::other)?;
        let response =
            decode_response(frame.into(), request.api_key, request.api_version).expect("decode the response");
        assert_eq!(response.correlation_id, request.correlation_id, "responses arrive in request order");
        Ok(response.body)
    }

    /// Sends a request and waits for the response.
    #[track_caller]
    pub fn call(&mut self, api_version: i16, body: &RequestBody) -> ResponseBody {
        let header = self.send(api_version, body);
        self.receive(&header)
    }

    /// Like [`Self::call`], but returns an error if the connection ends.
    #[track_caller]
    pub fn try_call(&mut self, api_version: i16, body: &RequestBody) -> io::Result<ResponseBody> {
        let header = self.try_send(api_version, body)?;
        self.try_receive(&header)
    }

    /// Waits for the connection to close, and asserts that no more data arrives.
    #[track_caller]
    pub fn expect_end(&mut self) {
        let mut rest = Vec::new();
        match self.stream.read_to_end(&mut rest) {
            Ok(_) => assert_eq!(rest, b"", "unexpected bytes after the last response"),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionReset),
        }
    }
}
