//! Programs that were written against a release must keep working.

#[test]
#[allow(deprecated, unused_imports, clippy::unnecessary_operation, reason = "the test passes if the imports compile")]
fn released_paths_resolve() {
    include!("paths.in");
}
