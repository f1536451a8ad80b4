//! Schemas of all three formats, their compatibility, values and the wire format. The tests of `tidelog-schemas` run
//! the same function on the seeds.
#![no_main]

#[path = "../../../core/schemas/tests/fuzzing/exercise.rs"]
mod exercise;

libfuzzer_sys::fuzz_target!(
    // libFuzzer's hook would abort on the panics of libraries that the crate catches. Any other panic still aborts.
    init: drop(std::panic::take_hook()),
    |data: &[u8]| {
        exercise::exercise(data);
    }
);
