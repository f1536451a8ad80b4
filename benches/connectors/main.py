"""Runs one of the connectors' benchmarks. The variables TIDELOG and TIDELOG_CONNECTORS name the programs."""

import argparse
import runpy
import sys

from benches import ROOT


def main(parser: argparse.ArgumentParser) -> int:
    parser.add_argument("name", choices=("mirror", "postgres", "sql"), help="run this one; its own options follow")
    name = parser.parse_args(sys.argv[1:2]).name
    del sys.argv[1]
    # The scripts start their databases with the modules of the connectors' tests.
    sys.path.insert(0, str(ROOT / "node/connectors/tests"))
    runpy.run_path(str(ROOT / f"benches/connectors/{name}.py"), run_name="__main__")
    return 0
