//! The library, with its defaults.

use std::hint::black_box;
use std::path::Path;

use storage::typed::Objects;
use storage::{Keyspace, Options, Put};

use crate::data::{PREFIX, Pod};
use crate::{Engine, Failure, Pair, Visit};

struct Sternpost {
    keyspace: Keyspace,
    pods: Objects<Pod>,
}

pub(crate) fn open(directory: &Path, cache_bytes: usize) -> Result<Box<dyn Engine>, Failure> {
    open_with(directory, Options { cache_bytes, ..Options::standard() })
}

pub(crate) fn open_without_value_cache(directory: &Path, cache_bytes: usize) -> Result<Box<dyn Engine>, Failure> {
    open_with(directory, Options { cache_bytes, caches_values: false, ..Options::standard() })
}

fn open_with(directory: &Path, options: Options) -> Result<Box<dyn Engine>, Failure> {
    let keyspace = Keyspace::builder(directory).options(options).open()?;
    Ok(Box::new(Sternpost { pods: keyspace.objects(PREFIX), keyspace }))
}

impl Engine for Sternpost {
    fn load(&self, pairs: &[Pair]) -> Result<(), Failure> {
        let mut queued = Vec::new();
        for (key, value) in pairs {
            queued.push(self.keyspace.put(Put::new(key.clone(), value.clone())?));
        }
        for reply in queued {
            reply.wait()?;
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), Failure> {
        Ok(self.keyspace.flush()?)
    }

    fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Failure> {
        self.keyspace.put(Put::new(key, value)?).wait()?;
        Ok(())
    }

    fn get(&self, key: &[u8], visit: Visit<'_>) -> Result<(), Failure> {
        visit(key, &self.keyspace.get(key)?.ok_or("a key is missing")?.value)
    }

    fn scan(&self, visit: Visit<'_>) -> Result<(), Failure> {
        self.keyspace.scan_prefix("").try_for_each(|found| {
            let found = found?;
            visit(&found.key, &found.value)
        })
    }

    fn get_pod(&self, key: &[u8]) -> Result<(), Failure> {
        let name = str::from_utf8(key)?.strip_prefix(PREFIX).ok_or("a key lacks the prefix")?;
        black_box(self.pods.get(name)?.ok_or("a pod is missing")?.value.containers.len());
        Ok(())
    }

    fn list_pods(&self) -> Result<usize, Failure> {
        self.pods.list().try_fold(0, |pods, pod| {
            black_box(pod?.value.containers.len());
            Ok(pods + 1)
        })
    }
}
