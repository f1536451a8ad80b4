//! The tables of `replay --state`.

use tidelog_sim::World;

/// Formats a table of the brokers, and one of the replicas of the running brokers.
pub(super) fn tables(world: &World) -> String {
    let heading = ["broker", "connections", "pending requests", "topics", "state"].map(str::to_owned).to_vec();
    let brokers = world.statuses().into_iter().map(|(node, status)| {
        let Some(status) = status else {
            return [&node.to_string(), "-", "-", "-", "down"].map(str::to_owned).to_vec();
        };
        let state = if status.ready { "ready".to_owned() } else { format!("waiting for {}", status.waiting_for) };
        let numbers = [node.into(), status.connections, status.waiting_requests, status.topics];
        numbers.iter().map(u64::to_string).chain([state]).collect()
    });
    format!("{}\n{}\n", align(&[heading].into_iter().chain(brokers).collect::<Vec<_>>()), align(&world.replica_table()))
}

/// Pads the cells of each column to one width. The first row is the heading.
fn align(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..rows[0].len()).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}
