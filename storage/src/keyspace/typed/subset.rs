//! The objects whose names have a prefix.

use std::fmt;

use crate::keyspace::typed::Objects;

/// The objects whose names have a prefix, such as those of one namespace; see [`Objects::prefixed`]. It keeps the
/// keyspace open.
pub struct ObjectSubset<T> {
    pub(super) objects: Objects<T>,
    pub(super) name_prefix: String,
}

impl<T> Objects<T> {
    /// The objects whose names begin with `name_prefix`, to list, count or watch. They keep their whole names.
    ///
    /// ```
    /// # use storage::{Keyspace, fs::SimFs};
    /// # let keyspace = Keyspace::builder("/data").simulated_disk(&SimFs::new()).open()?;
    /// # #[cfg(feature = "json")] {
    /// let pods = keyspace.objects::<u32>("pods/");
    /// pods.create("shop/web", &1).wait()?;
    /// pods.create("shopping/web", &2).wait()?;
    ///
    /// let shop = pods.prefixed("shop/");
    /// assert_eq!(shop.count()?, 1);
    /// assert_eq!(shop.list().next().unwrap()?.name, "shop/web");
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn prefixed(&self, name_prefix: impl Into<String>) -> ObjectSubset<T> {
        ObjectSubset { objects: self.clone(), name_prefix: name_prefix.into() }
    }
}

impl<T> ObjectSubset<T> {
    pub(super) fn key_prefix(&self) -> String {
        self.objects.key(&self.name_prefix)
    }
}

impl<T> Clone for ObjectSubset<T> {
    fn clone(&self) -> ObjectSubset<T> {
        self.objects.prefixed(&self.name_prefix)
    }
}

impl<T> fmt::Debug for ObjectSubset<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ObjectSubset").field(&self.objects).field(&self.name_prefix).finish()
    }
}
