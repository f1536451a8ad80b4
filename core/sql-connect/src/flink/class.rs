//! Presents the queries on Flink to the Connect runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidelog_connect::builtin::connector::{Connector, ConnectorTask};
use tidelog_connect::builtin::{Builtin, ConnectorClass};
use tidelog_protocol::rng::Rng;
use tidelog_spi::connector::Descriptor;

use super::api::Transport;
use super::settings::Settings;
use super::supervisor::Supervisor;
use crate::class::{FLINK, QuerySpec};

/// Returns the class of the queries on Flink. Only the workers that register it are assigned such queries. The ids of
/// jobs derive from `seed`, which must differ between processes.
pub fn class(settings: Settings, transport: Arc<dyn Transport>, seed: u64) -> impl ConnectorClass {
    FlinkClass(Arc::new(Host { settings, transport, seed, attempts: AtomicU64::new(0) }))
}

#[derive(Debug)]
struct Host {
    settings: Settings,
    transport: Arc<dyn Transport>,
    seed: u64,
    attempts: AtomicU64,
}

#[derive(Debug)]
struct FlinkClass(Arc<Host>);

impl ConnectorClass for FlinkClass {
    fn descriptor(&self) -> &'static Descriptor {
        &FLINK
    }

    fn version(&self) -> &str {
        env!("CARGO_PKG_VERSION")
    }

    fn configure(&self, settings: &tidelog_connect::Settings) -> Result<Builtin, String> {
        let spec = QuerySpec::read(settings).map_err(|error| format!("cannot read the stored query: {error}"))?;
        if spec.query.plan.flink.is_none() {
            return Err("the stored query has no script for Flink".to_owned());
        }
        Ok(Builtin::new(FlinkConnector { spec, host: Arc::clone(&self.0) }))
    }
}

#[derive(Debug)]
struct FlinkConnector {
    spec: QuerySpec,
    host: Arc<Host>,
}

impl PartialEq for FlinkConnector {
    fn eq(&self, other: &Self) -> bool {
        self.spec == other.spec
    }
}

impl Eq for FlinkConnector {}

impl Connector for FlinkConnector {
    fn descriptor(&self) -> &'static Descriptor {
        &FLINK
    }

    fn tasks(&self, _max: u32) -> u32 {
        1
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        let Host { settings, transport, seed, attempts } = &*self.host;
        let rng = Rng::stream(*seed, &[attempts.fetch_add(1, Ordering::Relaxed)]);
        Box::new(Supervisor::new(self.spec.clone(), settings.clone(), Arc::clone(transport), rng))
    }

    fn can_replay(&self) -> bool {
        true
    }

    fn writes_bytes(&self) -> bool {
        true
    }
}
