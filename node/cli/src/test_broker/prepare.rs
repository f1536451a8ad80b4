//! Waits for the services of a test broker, and creates what the tests expect to find.

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use tidelog_core::time;
use tidelog_service::web::UreqClient;

use crate::apply;
use crate::create_topics::ListedTopic;
use crate::error::CommandError;
use crate::temporary::{Addresses, parse_flags};

const READY_TIMEOUT_SECS: u64 = 60;
const RETRY_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct Preparation {
    pub(super) addresses: Addresses,
    /// Client properties that take the place of the user's profile.
    pub(super) client_file: PathBuf,
    pub(super) files: Vec<PathBuf>,
    pub(super) topics: Vec<ListedTopic>,
}

impl Preparation {
    pub(super) fn run(self) -> Result<(), CommandError> {
        let Addresses { schema_registry_url, rest_proxy_url, connect_url, sql_url, console_url, .. } = self.addresses;
        let timeout = time::Duration::from_secs(READY_TIMEOUT_SECS);
        let http = UreqClient::new(timeout, timeout);
        for (service, url) in [
            ("the broker", format!("{console_url}/readyz")),
            ("the schema registry", format!("{schema_registry_url}/subjects")),
            ("the REST proxy", format!("{rest_proxy_url}/topics")),
            ("the Connect worker", format!("{connect_url}/health")),
            ("the SQL server", format!("{sql_url}/healthcheck")),
        ] {
            wait_for(&http, service, &url)?;
        }
        let mut args: apply::ApplyArgs = parse_flags(vec![
            // The flag is required, but a test broker may have no files.
            ("--file", ".".into()),
            ("--command-config", self.client_file.into()),
            ("--schema-registry", schema_registry_url.into()),
            ("--url", connect_url.into()),
            ("--sql-url", sql_url.into()),
        ])?;
        args.files = self.files;
        apply::run_on_test_broker(&args, self.topics)
    }
}

fn wait_for(http: &UreqClient, service: &str, url: &str) -> Result<(), CommandError> {
    let started = Instant::now();
    loop {
        let why = match http.download(url, true) {
            Ok(response) if response.code == 200 => return Ok(()),
            Ok(response) => format!("{url} returns HTTP {}", response.code),
            Err(why) => why,
        };
        if started.elapsed().as_secs() >= READY_TIMEOUT_SECS {
            return Err(format!("{service} is not ready ({why}): pass --verbose to see the log").into());
        }
        thread::sleep(RETRY_PAUSE);
    }
}
