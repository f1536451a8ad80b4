"""Runs one scenario with tidelog's distributed Connect workers, and prints a line for each check."""

import argparse
import pathlib
import sys

import workers_faults
import workers_migration
import workers_rest
from connect_cluster import Environment, Steps, running
from harness import Checks


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tidelog", help="the tidelog executable")
    parser.add_argument("directory", type=pathlib.Path, help="a new directory for data and logs, named after the test")
    parser.add_argument("scenario", choices=("rest", "faults", "migration"))
    parser.add_argument("--exactly-once", action="store_true", help="enable exactly-once sources")
    parser.add_argument("--brokers", type=int, default=1, help="how many of tidelog's brokers to run")
    parser.add_argument("--kafka", metavar="CLASSPATH", help="run one broker of Apache Kafka instead")
    parser.add_argument("--connect", metavar="CLASSPATH", default="", help="Kafka's worker, for the migration")
    parser.add_argument("--seconds", type=float, default=0, help="how long to repeat the faults")
    return parser.parse_args()


def steps(environment: Environment, args: argparse.Namespace) -> Steps:
    if args.scenario == "faults":
        return workers_faults.steps(environment, args.exactly_once, args.seconds)
    if args.scenario == "migration":
        return workers_migration.steps(environment, args.connect, args.exactly_once)
    return workers_rest.steps(environment)


def main() -> None:
    args, checks = parse_arguments(), Checks()
    prefix = f"workers, {args.directory.name}"
    with running(args.tidelog, args.directory.resolve(), args.brokers, args.kafka) as environment:
        for title, step in steps(environment, args).items():
            with checks.check(f"{prefix}: {title}") as notes:
                notes.extend(filter(None, [step()]))
            if checks.failed:
                for worker in environment.workers:
                    print(f"{worker.log_path.name} ends with:\n{worker.log()[-1500:]}", file=sys.stderr)
                sys.exit(1)


if __name__ == "__main__":
    main()
