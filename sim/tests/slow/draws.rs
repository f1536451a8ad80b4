//! The frozen runs in `draws/v1` must stay unchanged, and must still parse and run as scenarios gain fields.

use tidelog_sim::{Options, Plan, Scenario, Verdict, World, failure};

/// The FNV-1a hash of all files in `draws/v1`, in name order.
const V1: u64 = 0x9e95_7ecc_ed8a_72d2;

fn files() -> Vec<(String, String)> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/draws/v1");
    let mut files: Vec<(String, String)> = std::fs::read_dir(folder)
        .expect("draws/v1 exists")
        .map(|entry| entry.expect("a folder can be read").path())
        .map(|path| (path.display().to_string(), std::fs::read_to_string(&path).expect("a saved run is text")))
        .collect();
    files.sort();
    files
}

fn parsed(name: &str, text: &str) -> (Scenario, Plan) {
    failure::parse(text).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
fn frozen_runs_are_unchanged() {
    let all = files();
    assert_eq!(all.len(), 30);
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = all.iter().flat_map(|(_, text)| text.bytes()).fold(0xcbf2_9ce4_8422_2325, fnv);
    assert_eq!(hash, V1, "draws/v1 is frozen; put new runs in another directory (the files now hash to {hash:#x})");
}

#[test]
fn frozen_runs_keep_every_value_when_parsed() {
    for (name, text) in files() {
        let (scenario, plan) = parsed(&name, &text);
        let again = failure::write(&scenario, &plan);
        assert_eq!(failure::parse(&again), Ok((scenario, plan)), "{name}");
        // A line may have gained fields, but the old fields must keep their values.
        let facts = |text: &str| {
            let lines = text.lines().filter(|line| line.starts_with("scenario ") || line.starts_with("fault "));
            let words = lines.map(|line| {
                let mut words = line.splitn(3, ' ');
                let mut word = || words.next().expect("three words").to_owned();
                let name = (word(), word());
                (name, serde_json::from_str(&word()).expect("a value is JSON"))
            });
            words.collect::<Vec<((String, String), serde_json::Value)>>()
        };
        let now = facts(&again);
        for (name_of_fact, value) in facts(&text) {
            let kept = now.iter().any(|(name, now)| *name == name_of_fact && contains(now, &value));
            assert!(kept, "{name}: {name_of_fact:?} {value} has changed");
        }
    }
}

/// Whether `now` has every field of `then`, with the same value.
fn contains(now: &serde_json::Value, then: &serde_json::Value) -> bool {
    match (now, then) {
        (serde_json::Value::Object(now), serde_json::Value::Object(then)) => {
            then.iter().all(|(name, then)| now.get(name).is_some_and(|now| contains(now, then)))
        }
        (now, then) => now == then,
    }
}

#[test]
fn frozen_run_still_passes() {
    let (name, text) = files().swap_remove(6);
    let (scenario, plan) = parsed(&name, &text);
    let faults = plan.faults.len();
    let mut world = World::new(scenario, plan, Options::default());
    world.run();
    let outcome = world.outcome();
    assert_eq!(outcome.verdict, Verdict::Pass, "{name}: {:?}", outcome.findings);
    assert!(
        faults > 10 && outcome.tally.acked > 1_000 && outcome.tally.faults.len() > 3,
        "{name}: {:?}",
        outcome.tally
    );
}
