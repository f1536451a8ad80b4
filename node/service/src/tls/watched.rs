//! Values that are built from files, and rebuilt when the contents of those files change.
//!
//! The contents are polled. Notifications and modification times miss the way Kubernetes replaces a mounted secret.

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use crate::{info, warn};
use tidelog_protocol::security::Secret;

use crate::text_file;

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The latest value that could be built. The polling thread ends after the last clone is dropped.
pub struct Watched<T>(Arc<Shared<T>>);

struct Shared<T> {
    current: RwLock<Arc<T>>,
    is_outdated: AtomicBool,
}

impl<T: Send + Sync + 'static> Watched<T> {
    /// Builds the first value. If a later call of `build` fails, the previous value stays and the error is logged.
    pub fn load(files: Vec<PathBuf>, build: impl Fn() -> Result<T, String> + Send + 'static) -> Result<Self, String> {
        Self::supervise(files, move |_| build(), None)
    }

    /// Like [`Self::load`], but `build` also gets the value that it would replace. `inspect` is called after each poll,
    /// even if there are no files.
    pub(super) fn supervise(
        files: Vec<PathBuf>,
        build: impl Fn(Option<&T>) -> Result<T, String> + Send + 'static,
        inspect: Option<fn(&T)>,
    ) -> Result<Self, String> {
        // Reading the contents first ensures that a change during `build` is noticed.
        let mut poller = Poller::new(files);
        let shared = Arc::new(Shared { current: RwLock::new(Arc::new(build(None)?)), is_outdated: false.into() });
        if !poller.files.is_empty() || inspect.is_some() {
            let weak = Arc::downgrade(&shared);
            let poll = move || {
                loop {
                    std::thread::sleep(POLL_INTERVAL);
                    let Some(watched) = weak.upgrade().map(Self) else { return };
                    if let Some(value) = poller.poll(|| build(Some(&watched.get()))) {
                        *watched.0.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(value);
                    }
                    watched.0.is_outdated.store(poller.logged_error.is_some(), Ordering::Relaxed);
                    if let Some(inspect) = inspect {
                        inspect(&watched.get());
                    }
                }
            };
            std::thread::Builder::new().name("reload".to_owned()).spawn(poll).map_err(|error| {
                format!("could not start a thread ({error}): check the limits on memory and threads")
            })?;
        }
        Ok(Self(shared))
    }

    pub fn get(&self) -> Arc<T> {
        Arc::clone(&self.0.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether the files have contents that were refused.
    #[cfg(not(madsim))]
    pub(super) fn is_outdated(&self) -> bool {
        self.0.is_outdated.load(Ordering::Relaxed)
    }
}

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for Watched<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watched").finish_non_exhaustive()
    }
}

struct Poller {
    files: Vec<PathBuf>,
    /// The contents from which the current value was built.
    applied: Vec<Option<Secret>>,
    logged_error: Option<String>,
}

impl Poller {
    fn new(mut files: Vec<PathBuf>) -> Self {
        // A pipe can be read only once.
        files.retain(|file| file.is_file());
        Self { applied: contents(&files), files, logged_error: None }
    }

    /// Returns a new value if the files have changed. A failed build is retried, as a certificate can become valid.
    fn poll<T>(&mut self, build: impl Fn() -> Result<T, String>) -> Option<T> {
        let (found, logged_error) = (contents(&self.files), self.logged_error.take());
        if found == self.applied {
            return None;
        }
        match build() {
            Ok(value) => {
                info!(files = ?self.files, "reloaded changed files");
                self.applied = found;
                Some(value)
            }
            Err(reason) => {
                if logged_error.as_ref() != Some(&reason) {
                    warn!(reason, "cannot reload changed files; the previous contents stay in use");
                }
                self.logged_error = Some(reason);
                None
            }
        }
    }
}

fn contents(files: &[PathBuf]) -> Vec<Option<Secret>> {
    files.iter().map(|file| text_file::read_bytes(file).ok().map(Secret::new)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_rebuilt_after_a_change_until_that_succeeds() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("watched");
        let write = |text: &str| std::fs::write(&file, text).expect("the file is writable");
        write("a");
        let mut poller = Poller::new(vec![file.clone()]);
        write("a");
        assert_eq!(poller.poll(|| Ok(1)), None, "the contents are the same");
        write("b");
        assert_eq!(poller.poll(|| Err::<u8, _>("not valid yet".to_owned())), None);
        assert_eq!(poller.poll(|| Ok(2)), Some(2));
        assert_eq!(poller.poll(|| Ok(3)), None);
    }
}
