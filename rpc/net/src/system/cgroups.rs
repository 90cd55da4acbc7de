//! The memory limit of this process's cgroups.

use std::path::Path;

/// The lowest limit of this process's cgroups and their ancestors. Above `memory.high` the kernel throttles the process.
pub(super) fn memory_limit_bytes() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    least(&groups, |path| std::fs::read_to_string(path).ok())
}

/// Each line of `groups` is a hierarchy: its number, its controllers, the path in it. Version 2 has one without
/// controllers.
fn least(groups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut found = Vec::new();
    for line in groups.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else { continue };
        let (root, files) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        // A container may show the host's path but mount its own group as the root. Then only the root file exists.
        let group = Path::new(group.trim_start_matches('/'));
        let paths =
            group.ancestors().flat_map(|group| files.iter().map(move |file| Path::new(root).join(group).join(file)));
        let limits = paths.filter_map(|path| read(&path));
        found.extend(limits.filter_map(|limit| limit.trim().parse::<u64>().ok()));
    }
    found.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(groups: &str, files: &[(&str, &str)], expected: Option<u64>) {
        let read = |path: &Path| {
            files
                .iter()
                .find(|(name, _)| Path::new("/sys/fs/cgroup").join(name) == path)
                .map(|(_, text)| text.to_string())
        };
        assert_eq!(least(groups, read), expected, "{groups}");
    }

    #[test]
    fn the_tightest_group_counts() {
        let files = [("memory.max", "max\n"), ("a/memory.max", "1000\n"), ("a/b/memory.max", "2000\n")];
        check("0::/a/b\n", &files, Some(1000));
        check("0::/\n", &files, None);
        check("0::/a/b\n", &[("a/b/memory.max", "max\n"), ("a/memory.high", "700\n")], Some(700));
        check("0::/a\n", &[("a/memory.max", "600\n"), ("a/memory.high", "700\n")], Some(600));
        check("0::/of/the/host\n", &[("memory.max", "512\n")], Some(512));
        let old =
            [("memory/a/memory.limit_in_bytes", "3000\n"), ("memory/memory.limit_in_bytes", "9223372036854771712\n")];
        check("5:cpu,cpuacct:/a\n4:memory:/a\n", &old, Some(3000));
        check("", &old, None);
    }
}
