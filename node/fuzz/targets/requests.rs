//! Request framing and decoding. Frames do not depend on how the stream is split, and a decoded request survives being
//! encoded again.
#![no_main]

use bytes::Bytes;
use tidelog_protocol::kafka::{FrameReader, FrameTooLarge, SUPPORTED, decode_request, encode_request};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let [choice, version, rest @ ..] = data else { return };
    let whole = frames(rest, usize::MAX);
    assert_eq!(whole, frames(rest, usize::from(*choice) + 1));
    whole.into_iter().flatten().for_each(check);

    // A valid header lets every input reach the decoder of a body.
    let (api, min, max) = SUPPORTED[usize::from(*choice) % SUPPORTED.len()];
    let version = min + i16::from(*version) % (max - min + 1);
    check([&api.code().to_be_bytes()[..], &version.to_be_bytes(), &[0; 6], rest].concat().into());
});

fn frames(stream: &[u8], chunk_bytes: usize) -> Vec<Result<Bytes, FrameTooLarge>> {
    let (mut reader, mut frames) = (FrameReader::new(), Vec::new());
    for chunk in stream.chunks(chunk_bytes) {
        reader.feed(chunk);
        while let Some(frame) = reader.next_frame().transpose() {
            frames.push(frame);
            if frames.last().is_some_and(Result::is_err) {
                return frames;
            }
        }
    }
    frames
}

fn check(frame: Bytes) {
    let Ok(mut request) = decode_request(frame) else { return };
    tidelog_sasl::derive_verifiers(&mut request);
    let encoded = Bytes::from(encode_request(&request.header, &request.body).concat());
    let again = decode_request(encoded.slice(4..)).expect("an encoded request decodes");
    assert_eq!((again.header, again.body), (request.header, request.body));
}
