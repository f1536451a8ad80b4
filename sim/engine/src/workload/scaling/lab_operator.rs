//! Carries out the joins, decommissions and moves of a lab file, one after another.

use tidelog_client::{CallId, Config, Failure, Outcome};
use tidelog_protocol::kafka::ErrorCode;

use crate::scenario::SECOND;
use crate::workload::program::{PendingCalls, Program, WorkloadContext};

/// The pause between two looks at the orders, in microseconds.
const PAUSE: u64 = SECOND / 100;

#[derive(Debug)]
pub(crate) struct LabOperator {
    config: Config,
    pending: PendingCalls<()>,
    has_orders: bool,
}

impl LabOperator {
    pub(crate) fn new(config: Config) -> Self {
        Self { config, pending: PendingCalls::default(), has_orders: false }
    }
}

impl Program for LabOperator {
    fn label(&self) -> String {
        "scaling operator".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let order = cx.shared.scaling.orders.front().cloned();
        self.has_orders = order.is_some();
        match order {
            Some((_, operation)) if self.pending.is_idle() => self.pending.begin((), operation, cx),
            _ => cx.wake = Some(cx.now + PAUSE),
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        cx.wake = Some(cx.now + PAUSE);
        let (error, message) = match result {
            Ok(Outcome::PartitionResults { results }) => {
                results.into_iter().next().map_or((ErrorCode::None, String::new()), |it| (it.error, it.message))
            }
            Ok(_) => (ErrorCode::None, String::new()),
            Err(Failure::Definite { error, message }) => (error, message),
            Err(Failure::Unknown { .. }) => return,
        };
        if matches!(error, ErrorCode::RequestTimedOut | ErrorCode::NotController | ErrorCode::NetworkException) {
            return;
        }
        let shared = &mut cx.shared.scaling;
        if let Some((Some(fault), _)) = shared.orders.pop_front()
            && error != ErrorCode::None
        {
            shared.refusals.insert(fault, message);
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        !self.has_orders
    }

    fn waiting_for(&self) -> String {
        "the controller to accept a change (scaling operator)".to_owned()
    }
}
