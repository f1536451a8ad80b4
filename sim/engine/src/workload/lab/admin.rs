//! Creates the topics of a lab file.

use tidelog_client::{Config, Failure, Operation};
use tidelog_properties::history::{self, Op};
use tidelog_protocol::kafka::ErrorCode;

use super::RETRY_BACKOFF;
use crate::scenario::lab::cluster::Topic;
use crate::workload::process::{Process, Workload};

pub(super) fn workload(config: Config, topics: Vec<Topic>) -> Box<Workload> {
    let run = async move |(): &mut (), admin: Process| {
        for (nth, topic) in topics.iter().enumerate() {
            if nth > 0 {
                admin.wait(1).await;
            }
            create(&admin, topic).await;
        }
        admin.set_ready(true);
    };
    Workload::new("topic admin", config, (), run).with_setup()
}

async fn create(admin: &Process, topic: &Topic) {
    let Topic { name, partitions, replication, overrides, .. } = topic.clone();
    admin.waits_for(format!("the creation of {name}"));
    let configs = overrides.into_iter().collect();
    let create = Operation::CreateTopic { name, partitions, replication_factor: replication as i16, configs };
    loop {
        let op =
            admin.history(|it| it.begin(Op::CreateTopic { topic: topic.name.clone(), partitions, retention: true }));
        match admin.call(create.clone()).await {
            Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
                return admin.history(|it| it.end(op, history::Outcome::Done));
            }
            Err(failure) => admin.history(|it| it.fail(op, &failure)),
        }
        admin.wait(RETRY_BACKOFF).await;
    }
}
