//! Waits for the services of a test broker, and creates what the tests expect to find.

use tidelog_client::Config;
use tidelog_protocol::security::ScramMechanism;
use tidelog_protocol::time::Duration;
use tidelog_service::client::Security;
use tidelog_service::web::UreqClient;

use super::TestBrokerArgs;
use super::cluster::{Cluster, wait_until};
use crate::apply::TestDeclarations;
use crate::client::run_client;
use crate::error::CommandError;
use crate::temporary::{Addresses, parse_flags};
use crate::user::{ITERATIONS_MIN, set_password};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run(cluster: &Cluster, args: &TestBrokerArgs, declared: TestDeclarations) -> Result<(), CommandError> {
    if !args.users.is_empty() {
        run_client(Config::new(cluster.reachable_ports()), Security::default(), async |mut driver| {
            for user in &args.users {
                let action = format!("create user {}", user.name);
                let form = (ScramMechanism::ALL, ITERATIONS_MIN);
                set_password(&mut driver, &action, &user.name, form, &user.password).await?;
            }
            Ok(())
        })?;
    }
    let private = cluster.layout.private.clone();
    // A service lets requests wait while it starts, so a reset need not. Only its health check shows the difference.
    if cluster.resets == 0 {
        wait_for_services(&private)?;
    }
    declared.apply(&parse_flags(vec![
        // The flag is required, but the files have been read.
        ("--file", ".".into()),
        ("--bootstrap-server", private.bootstrap_servers.into()),
        // It takes the place of the user's profile.
        ("--command-config", "/dev/null".into()),
        ("--schema-registry", private.schema_registry_url.into()),
        ("--url", private.connect_url.into()),
        ("--sql-url", private.sql_url.into()),
    ])?)
}

fn wait_for_services(addresses: &Addresses) -> Result<(), CommandError> {
    let http = UreqClient::new(TIMEOUT, TIMEOUT);
    for (service, url, path) in [
        ("the schema registry", &addresses.schema_registry_url, "/subjects"),
        ("the REST proxy", &addresses.rest_proxy_url, "/topics"),
        ("the Connect worker", &addresses.connect_url, "/health"),
        ("the SQL server", &addresses.sql_url, "/healthcheck"),
    ] {
        let url = format!("{url}{path}");
        let mut is_ready = || Ok(http.download(&url, true).is_ok_and(|response| response.code == 200));
        wait_until(&format!("{service} responds at {url}"), &mut is_ready)?;
    }
    Ok(())
}
