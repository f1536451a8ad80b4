//! The checker of the limits on record timestamps.

use tidelog_properties::Timestamps;
use tidelog_protocol::id::NodeId;

#[test]
fn record_outside_the_limits_must_not_be_read() {
    let mut times = Timestamps::new();
    times.offered(NodeId(1), &[(1, 10), (2, 30)], &(0..=20));
    times.offered(NodeId(1), &[(3, 20), (4, -1)], &(5..=20));
    times.read("t", 3);
    times.read("t", 4);
    times.read("t", 9);
    assert_eq!(times.violations(), []);
    times.read("t", 1);
    assert_eq!(times.violations().len(), 1, "another record of its batch is too far in the future");
    assert_eq!(times.violations()[0].kind, "misdated");
}

#[test]
fn one_broker_clock_within_the_limits_is_enough() {
    let mut times = Timestamps::new();
    times.offered(NodeId(1), &[(1, 10)], &(20..=30));
    times.offered(NodeId(2), &[(1, 10)], &(10..=30));
    times.read("t", 1);
    assert_eq!(times.violations(), []);
}
