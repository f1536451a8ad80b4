//! The results of a query must not depend on its steps, its cache, late flushes, crashes, or the order of fetches.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_sql::engine::{Engine, Fetch, Record, Settings, Status, Step, Store as _};
use tidelog_sql::source::SourceKind;

use crate::host::{Random, Task, record};

const PARTITIONS: usize = 2;
const RECORDS: i64 = 80;
const QUERIES: [&str; 8] = [
    "STREAM o AS SELECT a.k, v, w FROM a LEFT JOIN t ON a.k = t.k",
    "TABLE u (k STRING PRIMARY KEY, v INT) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON');
        CREATE TABLE o AS SELECT u.k, v, w FROM u JOIN t ON CAST(v % 5 AS STRING) + '0' = t.k",
    "TABLE o AS SELECT k, SUM(v) AS s FROM a
        WINDOW HOPPING (SIZE 30 MILLISECONDS, ADVANCE BY 10 MILLISECONDS) GROUP BY k EMIT FINAL",
    "TABLE o AS SELECT k, SUM(v) AS s FROM a
        WINDOW SESSION (6 MILLISECONDS, GRACE PERIOD 20 MILLISECONDS) GROUP BY k HAVING SUM(v) % 3 > 0",
    "TABLE o AS SELECT k, TOPK(v, 2) AS s FROM a
        WINDOW SESSION (6 MILLISECONDS, GRACE PERIOD 20 MILLISECONDS) GROUP BY k EMIT FINAL",
    "STREAM o AS SELECT ROWKEY, v, w
        FROM a FULL JOIN b WITHIN 5 MILLISECONDS GRACE PERIOD 20 MILLISECONDS ON a.k = b.k",
    "TABLE o AS SELECT a.k, SUM(w) AS s
        FROM a LEFT JOIN b WITHIN 5 MILLISECONDS GRACE PERIOD 20 MILLISECONDS ON a.k = b.k
        WINDOW TUMBLING (SIZE 20 MILLISECONDS) GROUP BY a.k EMIT FINAL",
    "TABLE o AS SELECT w % 4 AS k, SUM(w) AS s FROM t WHERE w > 10 GROUP BY w % 4 HAVING COUNT(*) > 0",
];

type Output = Vec<(Option<Bytes>, Option<Bytes>)>;

/// Returns the records of each partition of two inputs. A key stays in one partition of a table, and the disorder is
/// less than the grace periods. The last record closes all windows before it.
fn input(random: &mut Random, is_table: bool) -> Vec<Vec<Record>> {
    let partition = |index: usize| {
        let partition = index % PARTITIONS;
        let records = (0..=RECORDS).map(|offset| {
            let time = if offset == RECORDS { 10_000 } else { 4 * offset + random.below(15) as i64 };
            let key = format!("{}{}", random.below(5), if is_table { partition } else { 0 });
            let value =
                if random.below(10) == 0 { String::new() } else { format!(r#"{{"v":{0},"w":{0}}}"#, random.below(99)) };
            Record { partition: partition as u32, offset, ..record(time, &key, &value) }
        });
        records.collect()
    };
    (0..2 * PARTITIONS).map(partition).collect()
}

/// Returns a table's rows or a stream's records, sorted.
fn result(steps: &[Step], is_updated: bool) -> Output {
    let mut all: Output =
        steps.iter().flat_map(|step| &step.records).map(|it| (it.key.clone(), it.value.clone())).collect();
    if is_updated {
        all = BTreeMap::from_iter(all).into_iter().filter(|(_, value)| value.is_some()).collect();
    }
    all.sort();
    all
}

/// Returns the committed steps of a run in which everything else is random.
fn run_with_faults(script: &str, input: &[Vec<Record>], random: &mut Random) -> Vec<Step> {
    let settings = Settings { cache_bytes: [3_000, 20_000, 1 << 20][random.below(3)], ..Default::default() };
    let mut task = Task::new(script, PARTITIONS, settings.clone());
    let mut steps = vec![task.step()];
    let mut committed = 1;
    let mut fetched = vec![0; task.engine.plan().inputs.len() * PARTITIONS];
    loop {
        let index = random.below(fetched.len());
        for record in input[index].iter().skip(fetched[index]).take(random.below(20)) {
            task.engine.push(index / PARTITIONS, record.clone());
            fetched[index] += 1;
        }
        for (index, count) in fetched.iter().enumerate() {
            let fetch = if *count > RECORDS as usize { Fetch::AtEnd } else { Fetch::Behind };
            task.engine.report(index / PARTITIONS, (index % PARTITIONS) as u32, *count as i64, fetch, task.now);
        }
        let status = task.run().unwrap();
        let is_done = status == Status::Drained && fetched.iter().all(|count| *count > RECORDS as usize);
        if is_done || status == Status::StepFull || random.below(2) == 0 {
            steps.extend(task.engine.end_step(&mut task.store).unwrap());
        }
        if is_done {
            return steps;
        }
        committed += random.below(steps.len() - committed + 1);
        if status == Status::NeedsFlush || random.below(3) == 0 {
            task.engine.flush(committed as u64, &mut task.store).unwrap();
        }
        if random.below(12) == 0 {
            // The store stays as it is, so it would keep any change that was flushed before its commit.
            steps.truncate(committed);
            steps.iter().for_each(|step| task.store.write(&step.changelog).unwrap());
            let progress = steps[committed - 1].progress.clone();
            fetched = progress.inputs.concat().iter().map(|partition| partition.offset as usize).collect();
            task.engine =
                Engine::open(task.engine.plan().clone(), progress, settings.clone(), &mut task.store).unwrap();
        }
    }
}

/// `SQL_SEEDS` sets the number of runs of each query.
#[test]
fn faults_and_timing_do_not_change_results() {
    let seeds = std::env::var("SQL_SEEDS").map_or(3, |count| count.parse().unwrap());
    for (query, seed) in QUERIES.iter().flat_map(|query| (0..seeds).map(move |seed| (query, seed))) {
        let script = format!("CREATE {query}");
        let mut random = Random(seed);
        let mut plain = Task::new(&script, PARTITIONS, Settings::default());
        let plan = plain.engine.plan().clone();
        let input = input(&mut random, plan.table_key.is_some());
        for (index, records) in input.iter().enumerate().take(plan.inputs.len() * PARTITIONS) {
            records.iter().for_each(|record| plain.engine.push(index / PARTITIONS, record.clone()));
            plain.engine.report(index / PARTITIONS, (index % PARTITIONS) as u32, RECORDS + 1, Fetch::AtEnd, plain.now);
        }
        let is_updated = plan.kind() == SourceKind::Table && !query.ends_with("FINAL");
        let expected = result(&[plain.step()], is_updated);
        assert!(expected.len() > 1, "{query}");
        assert!(result(&run_with_faults(&script, &input, &mut random), is_updated) == expected, "seed {seed}: {query}");
    }
}
