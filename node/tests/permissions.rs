//! Other users of the machine cannot read what tidelog stores, unless an operator grants their group.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use tidelog_testkit::{Scratch, wait_until};

use crate::common::broker_process::{BrokerProcess, TIERED_FLAG};

const FOLDERS: [&str; 4] = ["data", "store", "backups", "restored"];

/// Returns each file and folder below `folder`, with its mode.
fn modes(folder: &Path) -> Vec<(PathBuf, u32)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        all.extend(entry.metadata().map(|metadata| (entry.path(), metadata.mode())));
        all.extend(modes(&entry.path()));
    }
    all
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("the file is ours");
}

fn start(scratch: &Scratch) -> BrokerProcess {
    BrokerProcess::spawn(scratch.path(), &format!("{TIERED_FLAG} --config=rsm.config.storage.root=store")).ready()
}

/// Has a broker, a backup and a restore write to existing folders with this mode.
fn fill(mode: u32) -> Scratch {
    let scratch = Scratch::new();
    for name in FOLDERS {
        fs::create_dir(scratch.join(name)).expect("the directory is writable");
        set_mode(&scratch.join(name), mode);
    }
    let broker = start(&scratch);
    broker.json("topic create t -c remote.storage.enable=true -c local.retention.ms=1");
    broker.json("produce t");
    wait_until(|| !modes(&scratch.join("store")).is_empty());
    broker.json("backup create --store backups --remote-store store");
    broker.json("backup restore --store backups --node-id 1 --data-dir restored");
    scratch
}

#[test]
fn files_in_open_folders_are_private() {
    let scratch = fill(0o755);
    for name in FOLDERS {
        let modes = modes(&scratch.join(name));
        assert!(!modes.is_empty(), "{name}");
        modes.iter().for_each(|(path, mode)| assert_eq!(mode & 0o077, 0, "{}", path.display()));
    }

    // As an earlier release has left them.
    modes(&scratch.join("data")).iter().for_each(|(path, _)| set_mode(path, 0o644));
    let top: Vec<_> = fs::read_dir(scratch.join("backups")).expect("a folder").flatten().map(|it| it.path()).collect();
    top.iter().filter(|path| path.is_dir()).for_each(|path| set_mode(path, 0o755));
    start(&scratch).json("backup create --store backups --remote-store store");
    for name in ["data", "backups"] {
        modes(&scratch.join(name)).iter().for_each(|(path, mode)| assert_eq!(mode & 0o077, 0, "{}", path.display()));
    }
}

#[test]
fn setgid_folder_grants_its_group() {
    let scratch = fill(0o2775);
    for name in ["data", "backups", "restored"] {
        for (path, mode) in modes(&scratch.join(name)) {
            assert_eq!(mode & 0o7777, if path.is_dir() { 0o2770 } else { 0o660 }, "{}", path.display());
        }
    }
}
