//! Runs the fuzz target on its seeds and on random mutations of them. `PROPTEST_CASES` sets their number.

mod exercise;

use proptest::collection::vec;
use proptest::prelude::any;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use self::exercise::exercise;

const SEEDS: [&[u8]; 4] = [
    include_bytes!("seeds/avro"),
    include_bytes!("seeds/json"),
    include_bytes!("seeds/proto2"),
    include_bytes!("seeds/proto3"),
];

#[test]
fn every_section_of_the_seeds_is_valid() {
    assert_eq!(SEEDS.map(exercise), [4; 4]);
}

#[test]
fn mutated_seeds_break_no_guarantee() {
    let config = Config { failure_persistence: None, max_shrink_iters: 0, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let inputs = (0..SEEDS.len(), vec((any::<[Index; 2]>(), any::<u8>(), 0..4), 1..3));
    let result = runner.run(&inputs, |(seed, edits)| {
        // Replacing whole words keeps many schemas valid.
        let mut pieces: Vec<Vec<u8>> = SEEDS[seed]
            .chunk_by(|a, b| a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric())
            .map(<[u8]>::to_vec)
            .collect();
        for ([target, source], byte, kind) in edits {
            let words: Vec<usize> = (0..pieces.len()).filter(|at| pieces[*at][0].is_ascii_alphanumeric()).collect();
            let count = pieces.len();
            match kind {
                0 => pieces[target.index(count)] = vec![byte],
                1 => pieces[count - 1 - target.index(8)] = vec![byte],
                _ => pieces[*target.get(&words)] = pieces[*source.get(&words)].clone(),
            }
        }
        exercise(&pieces.concat());
        Ok(())
    });
    result.unwrap();
}
