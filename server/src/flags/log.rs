//! The log flags: level, format, outputs, and the audit log.

use std::path::PathBuf;

use clap::ArgMatches;
use rpc_net::audit::AuditSettings;
use tracing::level_filters::LevelFilter;

use super::obstacles::Obstacles;
use super::tls::{list, path};

/// How and where to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogSettings {
    /// The least severe level that is logged.
    pub(crate) level: LevelFilter,
    /// How a line looks.
    pub(crate) format: LogFormat,
    /// True if lines go to stderr.
    pub(crate) to_stderr: bool,
    /// True if lines go to stdout.
    pub(crate) to_stdout: bool,
    /// The files that lines are appended to.
    pub(crate) files: Vec<PathBuf>,
}

/// How a log line looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// For people.
    Console,
    /// One JSON object a line.
    Json,
}

/// Builds the settings from the three flags.
pub(super) fn build(level: &str, format: &str, outputs: &str, obstacles: &mut Obstacles) -> LogSettings {
    let mut settings = LogSettings {
        level: LevelFilter::INFO,
        format: LogFormat::Console,
        to_stderr: false,
        to_stdout: false,
        files: Vec::new(),
    };
    settings.level = match level.to_ascii_lowercase().as_str() {
        "debug" => LevelFilter::DEBUG,
        "warn" => LevelFilter::WARN,
        // etcd's panic and fatal correspond to the last ERROR line before the exit.
        "error" | "dpanic" | "panic" | "fatal" => LevelFilter::ERROR,
        _ => LevelFilter::INFO,
    };
    if format == "json" {
        settings.format = LogFormat::Json;
    }
    for output in outputs.split(',').map(str::trim) {
        match output {
            // systemd passes a service's stderr to the journal.
            "default" | "stderr" | "/dev/stderr" | "systemd/journal" => settings.to_stderr = true,
            "stdout" | "/dev/stdout" => settings.to_stdout = true,
            _ => {
                let path = output.strip_prefix("file://").unwrap_or(output);
                if path.is_empty() || path.contains("://") {
                    obstacles
                        .refuse(format!("--log-outputs: {output:?} is none of default, stderr, stdout, a file's path"));
                } else if !settings.files.contains(&path.into()) {
                    settings.files.push(path.into());
                }
            }
        }
    }
    settings
}

/// The settings of the audit log, if it is on.
pub(super) fn audit(matches: &ArgMatches, obstacles: &mut Obstacles) -> Option<AuditSettings> {
    let path = path(matches, "audit-log").map(|path| match path.to_str() {
        Some(stream @ ("stdout" | "stderr")) => format!("/dev/{stream}").into(),
        _ => path,
    });
    let skipped_users: Vec<String> = list(matches, "audit-log-skip-users").into_iter().map(str::to_owned).collect();
    if path.is_none() && !skipped_users.is_empty() {
        obstacles.refuse("--audit-log-skip-users needs --audit-log FILE".to_owned());
    }

    Some(AuditSettings { path: path?, skipped_users })
}
