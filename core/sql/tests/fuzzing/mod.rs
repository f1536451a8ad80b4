//! Keeps the body of the fuzz target working.

mod exercise;

use crate::cases::{SCRIPTS, statements};

#[test]
fn fuzz_target_reaches_the_analyzer() {
    assert_eq!(exercise::exercise(b"SELECT nope FROM a; CREATE STREAM o AS SELECT * FROM a; SELECT v FROM o; ("), 2);
    for case in SCRIPTS.iter().flat_map(|script| script.split("=== ").skip(1)) {
        exercise::exercise(statements(case).as_bytes());
    }
}
