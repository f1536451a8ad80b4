"""Has Prometheus scrape a broker over HTTPS, and checks the alert rules and the dashboard against its metrics."""

import functools
import json
import re
from pathlib import Path

from harness import Program, run, wait_while_running

from .processes import DEPLOY, expect_failure, wait_for_success

PROMETHEUS = "127.0.0.1:9090"
ADMIN = "127.0.0.1:9080"
SETTINGS = [
    "listeners=PLAINTEXT://127.0.0.1:9092,SSL://127.0.0.1:9094",
    "ssl.keystore.location=certs/broker.pem",
    "tidelog.admin.tls=true",
    "offsets.topic.num.partitions=1",
]


def has_data(query: str) -> bool:
    """Fails if the query is not valid PromQL."""
    query = query.replace("$job", "tidelog").replace("$__rate_interval", "5m")
    response = run("curl", "--fail-with-body", f"{PROMETHEUS}/api/v1/query", "--data-urlencode", f"query={query}")
    return bool(json.loads(response)["data"]["result"])


def check_metrics() -> None:
    wait_for_success("curl", "--fail", f"{PROMETHEUS}/-/ready")
    wait_while_running(lambda: has_data("tidelog_brokers"), "the first scrape")
    # Some series appear only with the first record, committed offset, error or backup.
    run("tidelog", "produce", "tides", stdin="high\n")
    run("tidelog", "consume", "tides", '--group=a "quoted" name', "--from-beginning", "--max-messages=1")
    expect_failure("exists", "tidelog", "topic", "create", "tides")
    run("tidelog", "backup", "create", "--store=backups")

    metrics = run("curl", "--fail", "--cacert", "certs/ca.crt", f"https://{ADMIN}/metrics")
    run("promtool", "check", "metrics", stdin=metrics)
    dashboard = (DEPLOY / "grafana/dashboard.json").read_text()
    used = set(re.findall(r"tidelog_\w+", dashboard + (DEPLOY / "prometheus/alerts.yml").read_text()))
    # This broker has no worker.
    used = {name for name in used if not name.startswith("tidelog_connect_certificate_")}
    missing = used - set(re.findall(r"^\w+", metrics, re.MULTILINE))
    assert not missing, f"/metrics has no series of {missing}"
    queries = [target["expr"] for panel in json.loads(dashboard)["panels"] for target in panel.get("targets", [])]
    for query in queries:
        wait_while_running(functools.partial(has_data, query), f"a result of {query}")
    print(f"{len(used)} metrics exist, and {len(queries)} dashboard queries return data")


def main() -> None:
    run("tidelog", "cert", "--dir=certs", "broker")
    job = {
        "job_name": "tidelog",
        "scrape_interval": "1s",
        "scheme": "https",
        "tls_config": {"ca_file": "certs/ca.crt"},
        "static_configs": [{"targets": [ADMIN]}],
    }
    Path("prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    broker = ["tidelog", "node", f"--admin-listen={ADMIN}", *(f"--config={setting}" for setting in SETTINGS)]
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=series", f"--web.listen-address={PROMETHEUS}"]
    with Program(*broker), Program("prometheus", *flags):
        check_metrics()


if __name__ == "__main__":
    main()
