"""A store behind a slow link is usable, and its transfers are not repeated."""

from harness.slow_link import SlowLink
from tiered_support import AWS_KEY, RECORDS, Cloud, TieredBroker, s3


def test_download_that_takes_over_ten_seconds_does_not_count_as_hanging():
    with (
        Cloud() as cloud,
        SlowLink(cloud.address) as link,
        TieredBroker(s3(f"http://{link.address}") | AWS_KEY) as broker,
    ):
        broker.fill()
        link.rate = 70_000
        assert broker.consume("events", 1)[0].value() == RECORDS[0]
        assert "a request to the object store" not in broker.log()
