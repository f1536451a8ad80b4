//! Programs that were written against a release must keep working.

mod cluster_data;
mod data_dir;
mod interface;
mod process;
mod snapshot;

#[test]
#[allow(deprecated, unused_imports, reason = "the test passes if the imports compile")]
fn released_paths_resolve() {
    include!("paths.in");
}
