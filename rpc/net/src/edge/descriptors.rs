//! File descriptors: raises the limit and divides it between data files and connections.

use rustix::process::{Resource, getrlimit};

use crate::system;

/// Descriptors kept for data files, listeners and the runtime.
const KEPT: u64 = 150;
/// Value files get `1 / VALUE_FILES_SHARE` of the descriptors above the usual soft limit.
const VALUE_FILES_SHARE: u64 = 16;
const USUAL_LIMIT: u64 = 1024;
/// With the standard size of a segment, this many files store 16 GiB.
const VALUE_FILES_MAX: usize = 4096;
/// With fewer connections the server would look alive but be useless.
const CONNECTIONS_MIN: usize = 16;
/// Bounds the memory of connections when descriptors are unlimited.
const CONNECTIONS_MAX: usize = 1_000_000;

/// Raises the soft limit, gives value files their share, and returns the number of connections allowed; fails if that
/// is too few. Connections must not use the descriptors of data files: failing to open a segment ends the server.
pub fn connections_max() -> Result<usize, String> {
    let descriptors = system::raise_descriptor_limit();

    let value_files = value_files_within(descriptors);
    storage::wal::keep_value_files_open(value_files);
    connections_within(descriptors.map(|descriptors| descriptors - value_files as u64))
}

/// The number of connections allowed within another program, which keeps its limit and half of its descriptors.
pub fn connections_max_embedded() -> usize {
    let half = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 2;
    usize::try_from(half).unwrap_or(usize::MAX).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX)
}

fn value_files_within(descriptors: Option<u64>) -> usize {
    let share = descriptors.unwrap_or(u64::MAX).saturating_sub(USUAL_LIMIT) / VALUE_FILES_SHARE;
    usize::try_from(share).map_or(VALUE_FILES_MAX, |share| share.min(VALUE_FILES_MAX))
}

fn connections_within(descriptors: Option<u64>) -> Result<usize, String> {
    let Some(descriptors) = descriptors else { return Ok(CONNECTIONS_MAX) };
    let connections = usize::try_from(descriptors.saturating_sub(KEPT)).unwrap_or(CONNECTIONS_MAX);
    if connections < CONNECTIONS_MIN {
        let least = KEPT + CONNECTIONS_MIN as u64;
        return Err(format!("this process may open {descriptors} files, {least} are the least (ulimit -n)"));
    }
    Ok(connections.min(CONNECTIONS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_files_stay_open_only_where_descriptors_are_plentiful() {
        let limits = [Some(166), Some(1024), Some(4096), Some(524_288), None];
        assert_eq!(limits.map(value_files_within), [0, 0, 192, 4096, 4096]);
    }

    #[test]
    fn what_is_not_kept_for_data_is_for_connections() {
        assert_eq!(connections_within(Some(166)), Ok(16));
        assert_eq!(connections_within(Some(1024)), Ok(874));
        assert_eq!(connections_within(Some(u64::MAX)), Ok(CONNECTIONS_MAX));
        assert_eq!(connections_within(None), Ok(CONNECTIONS_MAX));
        for few in [0, 150, 165] {
            let why = connections_within(Some(few)).expect_err("too few");
            assert_eq!(why, format!("this process may open {few} files, 166 are the least (ulimit -n)"));
        }
    }
}
