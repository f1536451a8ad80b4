//! Renders `metrics.md` from the tables of the admin port.

use super::{Page, code, escape};
use crate::admin::{METRICS, ROUTES};
use crate::limits::HEALTH_WAIT_MAX;

#[test]
fn metrics_page_is_current() {
    let mut page = Page::new("Metrics and health checks", "node/src/admin.rs");
    page.block(
        "A broker serves health checks and metrics over HTTP if it is started with `--admin-listen HOST:PORT`. The \
         port has no authentication or TLS.",
    );
    page.block("```sh\ntidelog node --admin-listen 127.0.0.1:9644 &\ncurl http://127.0.0.1:9644/metrics\n```");

    page.block("## Routes");
    page.table(
        ["Route", "Description"],
        ROUTES.iter().map(|route| [format!("`GET {}`", route.path), escape(route.doc)]),
    );
    page.block(format!(
        "Each route waits up to {} seconds for the broker's event loop. Other paths return 404, and other methods \
         return 405. While a full disk keeps a node from starting, `/livez` returns 200 and every other request \
         returns 503.",
        HEALTH_WAIT_MAX.as_secs()
    ));

    page.block("## Metrics");
    page.block(
        "Each metric covers one broker, and counters restart from zero with the process. The consumer group metrics \
         are omitted if the event loop does not respond in time.",
    );
    page.table(
        ["Metric", "Type", "Description"],
        METRICS.iter().map(|metric| [code(metric.name), metric.kind.to_owned(), escape(metric.help)]),
    );
    page.check("metrics.md");
}
