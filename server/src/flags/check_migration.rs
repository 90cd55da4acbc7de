//! `sternpost check-migration`: reads etcd's flags as the server would, and prints what stands in a migration's way.

use backup::Catalog;
use objects::escaped_json;
use rpc_state::backup::BackupSettings;
use serde_json::{Value, json};
use tools_cli::{Stop, check_migration};
use tools_migrate::{Finding, MigrationCheck, Severity, Topic};

use super::{Survey, environment};

pub(super) fn run(arguments: &[String], mut variables: Vec<(String, String)>) -> Stop {
    if arguments.iter().any(|flag| flag == "--help" || flag == "-h") {
        let mut command = check_migration::arguments().bin_name(format!("sternpost {}", check_migration::NAME));
        return Stop::Print(command.render_help().to_string());
    }

    let mut arguments = arguments.to_vec();
    let prints_json = match check_migration::take_output_flags(&mut arguments) {
        Ok(prints_json) => prints_json,
        Err(stop) => return stop,
    };

    // The default of `--data-dir` is etcd's then.
    variables.push((environment::ADOPTION.to_owned(), "true".to_owned()));
    match super::survey(&arguments, &variables, rpc_net::edge::connections_max, &rpc_net::memory::default_options) {
        Ok(survey) => check(survey, prints_json),
        Err(stop) => stop,
    }
}

fn check(Survey { settings, member, obstacles }: Survey, prints_json: bool) -> Stop {
    let mut findings: Vec<Finding> = obstacles.lines().map(|line| Topic::Flags.obstacle(line)).collect();
    findings.extend(settings.tls.as_ref().and_then(|tls| tls.check().err()).map(|why| Topic::Flags.obstacle(why)));
    findings.extend(settings.warnings.iter().map(|warning| Topic::Flags.warning(warning)));
    findings.extend(settings.backup.as_ref().and_then(owned_backup));

    let dir = &settings.data_dir;
    let check = MigrationCheck { dir, flags: &settings.node, adoption: &settings.adoption, options: &settings.storage };
    let outcome = check.beside_etcd(&member, &mut findings);

    let is_obstacle = |finding: &Finding| finding.severity == Severity::Obstacle;
    if findings.iter().any(|finding| finding.topic == Topic::Flags && is_obstacle(finding)) {
        findings.retain(|finding| finding.topic != Topic::Flags || finding.severity != Severity::Fine);
    }
    findings.sort_by_key(|finding| finding.topic);
    let table = Stop::Print(if prints_json {
        escaped_json(&json!({"findings": findings.iter().map(as_json).collect::<Value>()}), false)
    } else {
        findings.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
    });

    let refusal = match outcome {
        Ok(()) if !findings.iter().any(is_obstacle) => return table,
        Ok(()) => Stop::refused("remove the obstacles before you stop etcd"),
        Err(error) => Stop::refused(format_args!("{} cannot be migrated: {error}", dir.display())),
    };
    // The refusal gives the exit code.
    let _ = table.report();
    obstacles.into_usage_error().unwrap_or(refusal)
}

fn as_json(finding: &Finding) -> Value {
    let [severity, topic] = finding.labels();
    json!({"severity": severity, "topic": topic, "text": finding.text})
}

/// The migrated store is new to its backup, and would be refused when etcd has already stopped.
fn owned_backup(backup: &BackupSettings) -> Option<Finding> {
    match backup.bucket.outline().map(Catalog::without_empty_objects) {
        Ok(catalog) if catalog.takes_new_store() => None,
        Ok(catalog) => Some(Topic::Flags.obstacle(format!(
            "{}; give another --backup-to, or run `{}`",
            backup.owner_text(&catalog),
            backup.hand_over_command(None)
        ))),
        Err(error) => Some(Topic::Flags.warning(format!("cannot tell who owns the backup: {error}"))),
    }
}
