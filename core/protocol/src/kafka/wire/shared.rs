//! Lets messages hold equal parts once.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};
use std::{fmt, slice, vec};

use bytes::Bytes;

/// A part of a message that is cheap to clone. It is encoded, compared and printed like its value.
///
/// Mutable access copies the value if it has other owners. So code that seldom changes a long list should first check
/// whether it has to.
#[derive(Default)]
pub struct Shared<T>(Arc<Inner<T>>);

#[derive(Clone, Default)]
struct Inner<T> {
    value: T,
    /// The first version in which the value was [encoded](Shared::encoded), and its bytes.
    encoded: OnceLock<Box<(i16, Bytes)>>,
}

impl<T> Shared<T> {
    /// Wraps a value.
    pub fn new(value: T) -> Self {
        Self(Arc::new(Inner { value, encoded: OnceLock::new() }))
    }

    /// Returns the value, or a copy if it has other owners.
    pub fn into_inner(self) -> T
    where
        T: Clone,
    {
        Arc::unwrap_or_clone(self.0).value
    }

    /// Returns the bytes that all owners share. Returns `None` if they have another version, or if there are none yet
    /// and no other owner could use them. For one owner and version, the choice never changes.
    pub(super) fn encoded(&self, version: i16, encode: impl FnOnce() -> Bytes) -> Option<&Bytes> {
        if Arc::strong_count(&self.0) > 1 {
            self.0.encoded.get_or_init(|| Box::new((version, encode())));
        }
        let (encoded_version, bytes) = &**self.0.encoded.get()?;
        (*encoded_version == version).then_some(bytes)
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.value == other.0.value
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        let inner = Arc::make_mut(&mut self.0);
        inner.encoded.take();
        &mut inner.value
    }
}

impl<T: fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.value.fmt(f)
    }
}

impl<T> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T> FromIterator<T> for Shared<Vec<T>> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::new(Vec::from_iter(items))
    }
}

impl<T: Clone> IntoIterator for Shared<Vec<T>> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.into_inner().into_iter()
    }
}

impl<'a, T> IntoIterator for &'a Shared<Vec<T>> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
