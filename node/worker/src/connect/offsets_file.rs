//! Locks, loads and writes the offsets file of a standalone worker.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use tidelog_connect::{is_java, sidecar_path};
use tidelog_service::durability::{sync_all, sync_data};
use tidelog_service::warn;
use tidelog_tls::private::Audience;

/// Returns the path of the offsets file to write, and the stored offsets.
///
/// An offsets file from Apache Kafka's worker is never modified. Its offsets are imported until a separate file next to
/// it has newer ones.
pub(super) fn load(named: &Path) -> io::Result<(PathBuf, Vec<u8>)> {
    let read = |path: &Path| match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        // A killed worker may have left offsets that are not durable, and a source may discard everything before them.
        Ok(bytes) if !bytes.is_empty() => {
            if let Err(error) = File::open(path).and_then(|file| file.sync_data()).and_then(|()| sync_directory(path)) {
                warn!("could not sync {} ({error}): a power loss may undo its last offsets", path.display());
            }
            Ok(bytes)
        }
        read => read,
    };
    let known = read(named)?;
    if !is_java(&known) {
        // Source offsets can hold keys of rows. The file may be missing, or belong to another user.
        let _ = Audience::of_parent(named).restrict(named);
        return Ok((named.to_owned(), known));
    }
    let own = PathBuf::from(sidecar_path(&named.to_string_lossy()));
    let newer = read(&own)?;
    Ok((own, if newer.is_empty() { known } else { newer }))
}

/// Locks the offsets file for this process. The lock is on a separate file, because the offsets file is sometimes
/// replaced by a rename.
pub(super) fn lock(offsets_file: &Path) -> Result<Option<File>, String> {
    let (name, hint) = (offsets_file.display(), "set offset.storage.file.filename to another file");
    let beside = PathBuf::from(format!("{name}.lock"));
    match OpenOptions::new().write(true).create(true).truncate(false).open(&beside) {
        // Other errors are ignored, because some file systems do not support locks.
        Ok(opened) if flock(&opened, FlockOperation::NonBlockingLockExclusive) != Err(Errno::WOULDBLOCK) => {
            Ok(Some(opened))
        }
        Ok(_) => Err(format!("another worker has locked {name}: stop that worker, or {hint}")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(format!("the directory of {name} does not exist: create it, or {hint}"))
        }
        // Not fatal: a worker without source connectors stores no offsets.
        Err(error) => {
            warn!("could not write {} ({error}): source offsets will not be saved", beside.display());
            Ok(None)
        }
    }
}

/// Appends to the offsets file, or replaces it atomically if `anew` is set, and syncs it.
pub(super) fn save(file: &Path, bytes: &[u8], anew: bool) -> io::Result<()> {
    if !anew {
        let mut file = OpenOptions::new().append(true).open(file)?;
        file.write_all(bytes)?;
        return sync_data(&file);
    }
    let new = PathBuf::from(format!("{}.new", file.display()));
    let mut written =
        Audience::of_parent(&new).open(OpenOptions::new().write(true).create(true).truncate(true), &new)?;
    written.write_all(bytes)?;
    sync_all(&written)?;
    fs::rename(&new, file)?;
    sync_directory(file)
}

/// Syncs the directory that contains `file`.
fn sync_directory(file: &Path) -> io::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    sync_all(&File::open(directory)?)
}
