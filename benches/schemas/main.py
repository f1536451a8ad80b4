"""Measures the schema registry, the Avro converter and the REST proxy. benches/README.md gives the method.

The variable TIDELOG names the executable, which is target/release/tidelog by default.
"""

import argparse
import sys

from confluent_kafka import KafkaException
from harness.report import positive

from . import connect, proxy, registry

SECTIONS = {"registry": registry.run, "connect": connect.run, "proxy": proxy.run}


def main(parser: argparse.ArgumentParser) -> int:
    add = parser.add_argument
    add("--only", choices=SECTIONS, help="run one section")
    add("--rounds", type=positive(int), default=3, help="repeat each measurement this often, and print the medians")
    add("--schemas", type=positive(int), nargs="+", default=[100, 10_000, 100_000], metavar="N",
        help="measure a registry with each of these numbers of schemas")
    add("--seconds", type=positive(float), default=2.0, help="send each kind of request to a registry for this long")
    add("--registrations", type=positive(int), default=200, help="register at most this many schemas in a round")
    add("--records", type=positive(int), default=1_500_000, help="pass this many records through each connector")
    add("--mb", type=positive(float), default=400.0, help="produce this much through the proxy, and without it")
    options = parser.parse_args()
    status = 0
    for name in [options.only] if options.only else SECTIONS:
        try:
            SECTIONS[name](options)
        except (AssertionError, KafkaException, OSError) as error:
            print(f"The section `{name}` failed: {error}", file=sys.stderr)
            status = 1
    return status
