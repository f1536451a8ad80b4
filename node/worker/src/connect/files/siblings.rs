//! Lists and reads the files beside a source's file, among which are its rotated files.

use std::fs::{self, File as Handle, Metadata};
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use tidelog_connect::builtin::FileInfo;

use super::{FileAccess, directory_of, info, read_at};

/// How often a directory is listed at most while its files are being renamed.
const LISTINGS_MAX: usize = 8;

/// The files beside one path, and the one of them that is open.
#[derive(Default, Debug)]
pub(super) struct Siblings {
    /// The path, with symbolic links resolved, as of the last listing.
    resolved: PathBuf,
    /// The open file and its inode number. It stays readable if it is renamed or removed.
    open: Option<(u64, Content)>,
}

#[derive(Debug)]
enum Content {
    Plain(Handle),
    Gzip(Box<Gzip>),
}

impl Siblings {
    /// Returns the name of the file at `path`, and its siblings.
    pub(super) fn list(&mut self, path: &Path) -> io::Result<(String, Vec<(String, FileInfo)>)> {
        self.open = None;
        // During a rotation, a symbolic link may point to nothing.
        let link = || fs::read_link(path).map(|target| directory_of(path).join(target));
        self.resolved = fs::canonicalize(path).or_else(|_| link()).unwrap_or_else(|_| path.to_owned());
        let name = self.resolved.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let files = self.stable_listing()?.into_iter().map(|(name, metadata)| (name, info(&metadata)));
        Ok((name, files.collect()))
    }

    /// Lists until two listings agree, because one listing can miss a file that is renamed meanwhile.
    fn stable_listing(&self) -> io::Result<Vec<(String, Metadata)>> {
        let identities = |files: &[(String, Metadata)]| -> Vec<(String, u64)> {
            files.iter().map(|(name, metadata)| (name.clone(), metadata.ino())).collect()
        };
        let mut files = self.listing()?;
        for _ in 1..LISTINGS_MAX {
            let before = std::mem::replace(&mut files, self.listing()?);
            if identities(&before) == identities(&files) {
                break;
            }
        }
        Ok(files)
    }

    fn listing(&self) -> io::Result<Vec<(String, Metadata)>> {
        let entries = match fs::read_dir(directory_of(&self.resolved)) {
            // A file can be readable in a directory that is not.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {
                return Ok(Vec::new());
            }
            entries => entries?,
        };
        let (stem, mut files) = (self.resolved.file_stem().unwrap_or_default().to_string_lossy(), Vec::new());
        for entry in entries {
            let entry = entry?;
            // Symbolic links are not followed, so a link cannot make the source read a file elsewhere.
            if let Ok(name) = entry.file_name().into_string()
                && name.contains(&*stem)
                && self.resolved.file_name().is_some_and(|own| *own != *name)
                && let Ok(metadata) = entry.metadata()
                && metadata.is_file()
            {
                files.push((name, metadata));
            }
        }
        files.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(files)
    }

    /// Reads from the sibling with the inode number `id`. Returns `None` if there is none.
    pub(super) fn read(
        &mut self,
        id: u64,
        at: u64,
        max_bytes: usize,
        access: Option<&FileAccess>,
    ) -> io::Result<Option<Bytes>> {
        if self.open.as_ref().is_none_or(|(open, _)| *open != id) {
            self.open = self.find(id, access)?.map(|content| (id, content));
        }
        match &mut self.open {
            None => Ok(None),
            Some((_, Content::Plain(handle))) => read_at(handle, at, max_bytes).map(Some),
            Some((_, Content::Gzip(gzip))) => gzip.read(at, max_bytes).map(Some),
        }
    }

    fn find(&self, id: u64, access: Option<&FileAccess>) -> io::Result<Option<Content>> {
        for _ in 0..LISTINGS_MAX {
            let Some((name, _)) = self.stable_listing()?.into_iter().find(|(_, it)| it.ino() == id) else { break };
            let path = self.resolved.with_file_name(&name);
            if let Some(Err(why)) = access.map(|access| access.check(&path, false)) {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
            match Handle::open(path) {
                Ok(handle) if handle.metadata()?.ino() == id => {
                    let is_gzip = Path::new(&name).extension().is_some_and(|extension| extension == "gz");
                    return Ok(Some(if is_gzip {
                        Content::Gzip(Gzip::new(handle).into())
                    } else {
                        Content::Plain(handle)
                    }));
                }
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(io::Error::new(error.kind(), format!("{name}: {error}")));
                }
                // The file was renamed after the listing.
                _ => {}
            }
        }
        Ok(None)
    }
}

/// Reads a gzip file at offsets of its decompressed content. Reading is fast as long as the offsets do not decrease.
#[derive(Debug)]
struct Gzip {
    decoder: MultiGzDecoder<Handle>,
    /// The decompressed bytes from `start` up to the position of the decoder.
    window: Vec<u8>,
    start: u64,
}

impl Gzip {
    fn new(handle: Handle) -> Self {
        Self { decoder: MultiGzDecoder::new(handle), window: Vec::new(), start: 0 }
    }

    fn read(&mut self, at: u64, max_bytes: usize) -> io::Result<Bytes> {
        if at < self.start {
            let mut handle = self.decoder.get_ref().try_clone()?;
            handle.rewind()?;
            *self = Self::new(handle);
        }
        let buffered = (at - self.start).min(self.window.len() as u64);
        self.window.drain(..buffered as usize);
        io::copy(&mut (&mut self.decoder).take(at - self.start - buffered), &mut io::sink())?;
        self.start = at;
        let missing = max_bytes.saturating_sub(self.window.len());
        (&mut self.decoder).take(missing as u64).read_to_end(&mut self.window)?;
        Ok(Bytes::copy_from_slice(&self.window[..max_bytes.min(self.window.len())]))
    }
}
