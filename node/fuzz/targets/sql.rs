//! SQL scripts: the parser, the analyzer, stored plans and the files of `tidelog sql test`. The tests of `tidelog-sql`
//! run the same function.
#![no_main]

#[path = "../../../core/sql/tests/fuzzing/exercise.rs"]
mod exercise;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    exercise::exercise(data);
});
