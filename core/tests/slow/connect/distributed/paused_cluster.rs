//! What workers do while their cluster is paused after a restore.

use tidelog_client::{Operation, PartitionOperation};

use super::fixture::{Workers, source};

fn set_paused(workers: &mut Workers, value: Option<&str>) {
    let changes = vec![("tidelog.restore.paused".to_owned(), value.map(str::to_owned))];
    let operation = Operation::Partitions(Box::new(PartitionOperation::AlterClusterConfigs(changes)));
    workers.client().ok(&mut workers.cluster, operation);
}

fn count_lines(workers: &Workers, nth: usize, text: &str) -> usize {
    workers.processes[nth].log.iter().filter(|effect| format!("{effect:?}").contains(text)).count()
}

#[test]
fn connectors_can_be_changed_but_start_only_after_the_pause() {
    let mut workers = Workers::new();
    set_paused(&mut workers, Some("true"));
    workers.start("");
    workers.start("");
    workers.pass(3);
    for name in ["kept", "stopped", "deleted"] {
        workers.put(0, name, &source(1));
    }
    workers.put(1, "kept", &source(2));
    workers.ok(1, "PUT /connectors/stopped/stop");
    workers.ok(0, "DELETE /connectors/deleted");
    workers.pass(30);
    assert!(workers.processes.iter().all(|process| process.tasks.is_empty()));
    assert!(workers.launches.is_empty(), "{:?}", workers.launches);
    let status = workers.ok(0, "GET /connectors/kept/status");
    assert_eq!(status["connector"]["state"], "RUNNING");
    for task in [&status["tasks"][0], &status["tasks"][1]] {
        assert_eq!(task["state"], "UNASSIGNED");
        assert!(task["trace"].to_string().contains("tidelog backup resume"), "{task}");
    }

    set_paused(&mut workers, None);
    workers.pass(3);
    let mut launched: Vec<&str> = workers.launches.iter().map(|(task, _)| task.as_str()).collect();
    launched.sort_unstable();
    assert_eq!(launched, ["kept-0", "kept-1"]);
    for nth in [0, 1] {
        assert_eq!(count_lines(&workers, nth, "tidelog backup resume"), 1);
        assert_eq!(count_lines(&workers, nth, "the cluster is not paused"), 1);
    }
}
