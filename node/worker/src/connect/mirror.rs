//! Runs one attempt of a mirror connector's task: its timer, and its connections to both clusters.

use std::panic::{AssertUnwindSafe, catch_unwind};

use tidelog_mirror::{Input, MirrorConnector, MirrorTask};
use tidelog_spi::contract::{Class, FromConnector, ToConnector};
use tokio::sync::mpsc;

use crate::client::{ClientProperties, Connections, Security, sleep};
use crate::clock::Clock;
use crate::host::run_blocking;

/// Runs until the worker ends the attempt. `worker` has the settings of the client that produces the task's records.
pub(super) async fn run(
    connector: MirrorConnector,
    worker: (tidelog_client::Config, Security),
    inbox: mpsc::UnboundedReceiver<ToConnector>,
    replies: mpsc::Sender<Vec<FromConnector>>,
) {
    let failure = match run_blocking(move || prepare(&connector, &worker)).await {
        Ok((task, connections)) => drive(task, connections, inbox, &replies).await,
        Err(why) => Some(FromConnector::Failed { class: Class::Config, why }),
    };
    // The worker may have ended the attempt already.
    let _ = replies.send(failure.into_iter().collect()).await;
}

/// Creates the task, and loads the key and trust stores of its clients.
fn prepare(
    connector: &MirrorConnector,
    (config, inherited): &(tidelog_client::Config, Security),
) -> Result<(MirrorTask, Connections), String> {
    let task = MirrorTask::new(connector, config)?;
    let security = task.security_settings().map(|(cluster, settings)| {
        let Some(settings) = settings else { return Ok(inherited.clone()) };
        let properties = ClientProperties::default().overlay(settings.into_iter());
        // The worker's JAAS file would otherwise supply a password to any host that the connector names.
        if properties.protocol().is_ok_and(|protocol| protocol.has_sasl) && !properties.has_credentials() {
            return Err(format!(
                "{cluster}.cluster.* settings: SASL needs sasl.jaas.config, or sasl.username and sasl.password"
            ));
        }
        Security::load(&properties).map_err(|why| format!("{cluster}.cluster.* settings: {why}"))
    });
    let security = security.collect::<Result<Vec<_>, String>>()?;
    Ok((task, Connections::new(move |conn| security[MirrorTask::client_of(conn)].clone())))
}

/// Returns a failure if the task cannot report it itself.
async fn drive(
    mut task: MirrorTask,
    mut connections: Connections,
    mut inbox: mpsc::UnboundedReceiver<ToConnector>,
    replies: &mpsc::Sender<Vec<FromConnector>>,
) -> Option<FromConnector> {
    let (clock, mut wake_at) = (Clock::start(), None);
    loop {
        let input = tokio::select! {
            biased;
            message = inbox.recv() => Input::Runtime(message?),
            input = connections.next() => Input::Net(input),
            () = sleep(wake_at.map(|at| clock.until(at))) => Input::Wake,
        };
        let Ok(output) = catch_unwind(AssertUnwindSafe(|| task.step(clock.now(), input))) else {
            let why = "the mirror connector panicked: this is a bug in tidelog, see the worker's log".to_owned();
            return Some(FromConnector::Failed { class: Class::Bug, why });
        };
        wake_at = output.wake_at;
        output.net.into_iter().for_each(|effect| connections.execute(effect));
        if !output.messages.is_empty() {
            replies.send(output.messages).await.ok()?;
        }
    }
}
