//! The control batches that end a transaction.

use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::{Check, Marker, validate, views};
use tidelog_protocol::time::Timestamp;

#[test]
fn marker_round_trips_and_a_client_cannot_produce_it() {
    for committed in [false, true] {
        let marker = Marker::new(ProducerId(7), 3, committed, 9);
        let bytes = marker.to_batch(Timestamp(5)).bytes();
        assert_eq!(bytes.len(), 78, "Kafka's markers have this size");
        let view = views(bytes.clone(), Check::Crc).next().unwrap().unwrap();
        assert_eq!(Marker::read(&view), Some(marker));
        assert_eq!(validate(Some(bytes)), Err(ErrorCode::InvalidRecord));
    }
}
