//! `sternpost check-migration`: reads etcd's flags as the server would, and prints what stands in a migration's way.

use rpc_cli::{Stop, check_migration};
use rpc_migrate::{MigrationCheck, Severity, Topic};

use super::{Settings, environment};

pub(super) fn run(arguments: &[String], mut variables: Vec<(String, String)>) -> Stop {
    if arguments.iter().any(|flag| flag == "--help" || flag == "-h") {
        let mut command = check_migration::arguments().bin_name(format!("sternpost {}", check_migration::NAME));
        return Stop::Print(command.render_help().to_string());
    }

    // The default of `--data-dir` is etcd's then.
    variables.push((environment::ADOPTION.to_owned(), "true".to_owned()));
    match super::parse(arguments, &variables, rpc_net::edge::connections_max, &rpc_net::memory::default_options) {
        Ok(settings) => check(&settings),
        Err(stop) => stop,
    }
}

fn check(settings: &Settings) -> Stop {
    let dir = &settings.data_dir;
    let check = MigrationCheck { dir, flags: &settings.node, adoption: &settings.adoption, options: &settings.storage };
    let mut findings = match check.beside_etcd() {
        Ok(findings) => findings,
        Err(error) => return Stop::refused(format_args!("{} cannot be migrated: {error}", dir.display())),
    };
    findings.extend(settings.tls.as_ref().and_then(|tls| tls.check().err()).map(|why| Topic::Flags.obstacle(why)));
    findings.extend(settings.warnings.iter().map(|warning| Topic::Flags.warning(warning)));
    findings.sort_by_key(|finding| finding.topic);

    let table = Stop::Print(findings.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"));
    if findings.iter().all(|finding| finding.severity != Severity::Obstacle) {
        return table;
    }
    table.report();
    Stop::refused("remove the obstacles before you stop etcd")
}
