//! Serves the files of a disk through FUSE, one request at a time.
//!
//! The kernel caches neither data nor attributes, so everything that a power loss can destroy is in this process.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use fuser::{
    BackgroundSession, Config, Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags,
    Generation, INodeNo, InitFlags, KernelConfig, LockOwner, Mode, MountOption, OpenFlags, Owner, RenameFlags,
    ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite,
    Request, SecurityContext, SetAttr, WriteFlags,
};
use rustix::mount::UnmountFlags;

use super::files::{Files, Ino, Refused, Size};
use super::shared::{Power, Shared};

/// The maximum size of one write request.
const WRITE_BYTES_MAX: u32 = 1 << 20;
const BLOCK_BYTES: u32 = 4096;
/// How long the kernel may cache names and attributes.
const TTL: Duration = Duration::ZERO;
/// The flag of a write that must be durable when it returns. Rustix's `OFlags::DSYNC` has the bits of `O_SYNC`.
const O_DSYNC: i32 = 0o10000;
const KEEP_SIZE: FallocateFlags = FallocateFlags::FALLOC_FL_KEEP_SIZE;
/// Linux punches a hole only if the size is kept.
const PUNCH_HOLE: FallocateFlags = FallocateFlags::FALLOC_FL_PUNCH_HOLE.union(KEEP_SIZE);

/// A mount and the thread that serves it.
#[derive(Debug)]
pub(super) struct Mount(BackgroundSession);

impl Mount {
    pub(super) fn new(directory: &Path, disk: Arc<Shared>) -> io::Result<Self> {
        let mut config = Config::default();
        config.mount_options.push(MountOption::FSName("tidelog-jepsen".to_owned()));
        fuser::spawn_mount(Server(disk), directory, &config).map(Self)
    }

    /// Unmounts, and waits for the thread. Processes that still use the mount get errors.
    pub(super) fn unmount(self, directory: &Path) {
        // `fuser` only detaches a mount, which then lives for as long as a process has a file open. This call fails if
        // another process has unmounted the directory.
        let _ = rustix::mount::unmount(directory, UnmountFlags::FORCE | UnmountFlags::DETACH);
        // A panic in the thread has already been printed to stderr.
        let _ = self.0.umount_and_join();
    }
}

struct Server(Arc<Shared>);

impl Server {
    /// Runs an operation once the disk is not held, or fails if it is off.
    fn with_files<T>(&self, operation: impl FnOnce(&mut Files) -> Result<T, Errno>) -> Result<T, Errno> {
        let mut state = self.0.lock_for_request();
        if state.power == Power::Off {
            return Err(Errno::EIO);
        }
        operation(&mut state.files)
    }

    /// Runs an operation whose reply has no data.
    fn change(&self, reply: ReplyEmpty, operation: impl FnOnce(&mut Files) -> Result<(), Errno>) {
        match self.with_files(operation) {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error),
        }
    }
}

impl Filesystem for Server {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // The parts of one read or write must arrive in order.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_READ | InitFlags::FUSE_ASYNC_DIO);
        config.set_max_write(WRITE_BYTES_MAX).expect("1 MiB is within the limits of FUSE");
        Ok(())
    }

    fn lookup(&self, _: &Request, _: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match self.with_files(|files| attributes(files, files.find(name.as_bytes()).ok_or(Errno::ENOENT)?)) {
            Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.with_files(|files| attributes(files, ino.0)) {
            Ok(attributes) => reply.attr(&TTL, &attributes),
            Err(error) => reply.error(error),
        }
    }

    fn setattr(&self, _: &Request, ino: INodeNo, changes: SetAttr, _: Option<FileHandle>, _: bool, reply: ReplyAttr) {
        let resized = self.with_files(|files| {
            if let Some(length) = changes.size {
                files.resize(ino.0, length)?;
            }
            attributes(files, ino.0)
        });
        match resized {
            Ok(attributes) => reply.attr(&TTL, &attributes),
            Err(error) => reply.error(error),
        }
    }

    fn create(
        &self,
        _: &Request,
        _: INodeNo,
        name: &OsStr,
        _: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = self.with_files(|files| {
            let ino = files.create(name.as_bytes())?;
            Ok((attributes(files, ino)?, FileHandle(files.open(ino)?)))
        });
        match created {
            Ok((attributes, handle)) => {
                reply.created(&TTL, &attributes, Generation(0), handle, FopenFlags::FOPEN_DIRECT_IO)
            }
            Err(error) => reply.error(error),
        }
    }

    fn unlink(&self, _: &Request, _: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.change(reply, |files| Ok(files.remove(name.as_bytes())?));
    }

    fn rename(
        &self,
        _: &Request,
        _: INodeNo,
        from: &OsStr,
        _: INodeNo,
        to: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        self.change(reply, |files| {
            if !flags.is_empty() {
                return Err(Errno::EINVAL);
            }
            Ok(files.rename(from.as_bytes(), to.as_bytes())?)
        });
    }

    fn open(&self, _: &Request, ino: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        match self.with_files(|files| Ok(files.open(ino.0)?)) {
            Ok(handle) => reply.opened(FileHandle(handle), FopenFlags::FOPEN_DIRECT_IO),
            Err(error) => reply.error(error),
        }
    }

    /// Succeeds without power too, because killed processes close their files.
    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.0.lock_for_request().files.close(handle.0);
        reply.ok();
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        at: u64,
        count: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.with_files(|files| Ok(files.read(ino.0, at, count.into())?)) {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(error),
        }
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        at: u64,
        bytes: &[u8],
        _: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let durable = flags.0 & O_DSYNC != 0;
        match self.with_files(|files| Ok(files.write(ino.0, at, bytes, durable)?)) {
            Ok(()) => reply.written(bytes.len() as u32),
            Err(error) => reply.error(error),
        }
    }

    fn fallocate(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        from: u64,
        count: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        self.change(reply, |files| allocate(files, ino.0, from, count, mode));
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.change(reply, |files| Ok(files.sync(ino.0)?));
    }

    fn readdir(&self, _: &Request, _: INodeNo, _: FileHandle, at: u64, mut reply: ReplyDirectory) {
        let listed = self.with_files(|files| {
            for (next, (name, ino)) in (1..).zip(files.names()).skip(at as usize) {
                let is_full = reply.add(INodeNo(ino), next, FileType::RegularFile, OsStr::from_bytes(name));
                if is_full {
                    break;
                }
            }
            Ok(())
        });
        match listed {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error),
        }
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.change(reply, |files| {
            files.sync_names();
            Ok(())
        });
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let blocks = 1 << 26;
        let inodes = 1 << 20;
        reply.statfs(blocks, blocks, blocks, inodes, inodes, BLOCK_BYTES, 255, BLOCK_BYTES);
    }
}

fn attributes(files: &Files, ino: Ino) -> Result<FileAttr, Errno> {
    let (kind, perm, nlink, size) = if ino == INodeNo::ROOT.0 {
        (FileType::Directory, 0o755, 2, Size::default())
    } else {
        (FileType::RegularFile, 0o644, 1, files.size(ino).ok_or(Errno::ENOENT)?)
    };
    Ok(FileAttr {
        ino: INodeNo(ino),
        size: size.length,
        blocks: size.allocated / 512,
        atime: UNIX_EPOCH,
        mtime: UNIX_EPOCH,
        ctime: UNIX_EPOCH,
        crtime: UNIX_EPOCH,
        kind,
        perm,
        nlink,
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: BLOCK_BYTES,
        flags: 0,
    })
}

fn allocate(files: &mut Files, ino: Ino, from: u64, count: u64, mode: FallocateFlags) -> Result<(), Errno> {
    let end = from.checked_add(count).ok_or(Errno::EFBIG)?;
    match mode {
        PUNCH_HOLE => files.punch_hole(ino, from..end)?,
        KEEP_SIZE => {}
        _ if !mode.is_empty() => return Err(Errno::EOPNOTSUPP),
        _ if files.length(ino).ok_or(Errno::ENOENT)? < end => files.resize(ino, end)?,
        _ => {}
    }
    Ok(())
}

impl From<Refused> for Errno {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Missing => Self::ENOENT,
            Refused::Exists => Self::EEXIST,
            Refused::TooLong => Self::EFBIG,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fallocate_extends_files_and_punches_holes() {
        let mut files = Files::new(false);
        let ino = files.create(b"f").expect("create succeeds");
        files.write(ino, 0, b"abcd", false).expect("write succeeds");
        let mut fallocate = |from, count, mode| allocate(&mut files, ino, from, count, mode).err();
        assert_eq!(fallocate(0, 6, FallocateFlags::empty()), None);
        assert_eq!(fallocate(0, 2, FallocateFlags::empty()), None);
        assert_eq!(fallocate(0, 100, KEEP_SIZE), None);
        assert_eq!(fallocate(1, 2, PUNCH_HOLE), None);
        assert_eq!(fallocate(1 << 20, 4096, PUNCH_HOLE), None);
        assert_eq!(fallocate(u64::MAX, 2, PUNCH_HOLE), Some(Errno::EFBIG));
        assert_eq!(fallocate(0, 4, PUNCH_HOLE - KEEP_SIZE), Some(Errno::EOPNOTSUPP));
        assert_eq!(files.read(ino, 0, 1000), Ok(b"a\0\0d\0\0".to_vec()));
    }
}
