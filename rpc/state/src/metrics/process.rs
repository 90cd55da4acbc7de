//! Metrics of this process, as far as the system reports them.

use prometheus::proto::MetricFamily;
use rpc_net::system::{self, ProcessUsage};
use rustix::process::{Resource, getrlimit};

use super::family::{counter, gauge};

/// The families; unavailable ones are left out.
pub(super) fn families() -> Vec<MetricFamily> {
    let found = [system::process_usage().map(usage), system::open_descriptors().map(descriptors)];
    found.into_iter().flatten().flatten().collect()
}

fn usage(usage: ProcessUsage) -> Vec<MetricFamily> {
    vec![
        counter("process_cpu_seconds_total", "CPU time, of the program and of the system for it.", usage.cpu_seconds),
        gauge("process_resident_memory_bytes", "Memory that is resident.", usage.resident_bytes),
        gauge("process_virtual_memory_bytes", "Address space that is in use.", usage.virtual_bytes),
        gauge("process_start_time_seconds", "When the process started, in seconds since 1970.", usage.start_seconds),
    ]
}

fn descriptors(open: u64) -> Vec<MetricFamily> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    vec![
        gauge("process_open_fds", "File descriptors that are open.", open),
        gauge("process_max_fds", "File descriptors that may be open.", limit),
        gauge("os_fd_used", "File descriptors that are open.", open),
        gauge("os_fd_limit", "File descriptors that may be open.", limit),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_tells_of_this_process() {
        let families = families();
        let value = |name: &str| {
            let family = families.iter().find(|family| family.name() == name).expect(name);
            let metric = family.get_metric().first().expect("one sample");
            metric.get_gauge().get_value().max(metric.get_counter().get_value())
        };
        assert!(value("process_resident_memory_bytes") > 1e6);
        assert!(value("process_virtual_memory_bytes") >= value("process_resident_memory_bytes"));
        assert!(value("process_open_fds") >= 3.0 && value("process_open_fds") < value("process_max_fds"));
        assert!(value("process_start_time_seconds") > 1.6e9);
        assert!(value("process_cpu_seconds_total") >= 0.0);
        assert_eq!(families.len(), 8);
    }
}
