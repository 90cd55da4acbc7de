//! The flags for the backup in a bucket.

use std::path::{Path, PathBuf};
use std::time::Duration;

use backup::{Bucket, BucketSettings, Identities, Recipients};
use clap::ArgMatches;
use clap::parser::ValueSource;
use rpc_state::backup::{BackupSettings, bucket_settings};
use storage::shell::quoted;

use super::grammar::Given;
use super::overridden::Overridden;
use super::settings::{count, duration};
use super::table::EFFECTIVE;
use super::tls::{is_given, list};

const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The `backup` commands read the variables of these flags too, so a shell has them whether its server backs up or not.
const SHARED_WITH_COMMANDS: [&str; 3] = ["backup-endpoint", "backup-region", "backup-ca-file"];

/// Removes what those variables have added to the `typed` flags of a server without a backup.
pub(super) fn drop_shared_variables(given: &mut Given, typed: &Given) {
    if given.get("backup-to").is_none_or(String::is_empty) {
        given.retain(|name, _| typed.contains_key(name) || !SHARED_WITH_COMMANDS.contains(&name.as_str()));
    }
}

/// True for one of those variables beside the configuration file of a server without a backup.
pub(super) fn is_for_commands(setting: &Overridden, given: &Given) -> bool {
    let is_variable = !setting.source.starts_with('-');
    is_variable && SHARED_WITH_COMMANDS.contains(&setting.flag.as_str()) && !given.contains_key("backup-to")
}

/// A warning if `--no-backup` overrides a destination.
pub(super) fn overridden(matches: &ArgMatches) -> Option<String> {
    let has_url = matches.get_one::<String>("backup-to").is_some_and(|url| !url.is_empty());
    (has_url && is_given(matches, "no-backup")).then(|| "--no-backup overrides --backup-to".to_owned())
}

/// `None` without `--backup-to`, and with `--no-backup`. The error is one line.
pub(super) fn settings(matches: &ArgMatches) -> Result<Option<BackupSettings>, String> {
    if is_given(matches, "no-backup") {
        return Ok(None);
    }
    let text = |name: &str| matches.get_one::<String>(name).filter(|text| !text.is_empty()).cloned();
    let Some(url) = text("backup-to") else { return check_none_given(matches).map(|()| None) };
    let recipients = match (text("backup-recipients"), is_given(matches, "backup-unencrypted")) {
        (Some(_), true) => return Err("give only one of --backup-recipients and --backup-unencrypted".to_owned()),
        (Some(file), _) => {
            Some(Recipients::read(Path::new(&file)).map_err(|why| format!("--backup-recipients: {why}"))?)
        }
        (None, true) => None,
        (None, false) => {
            return Err(
                "a backup holds every Secret: give --backup-recipients FILE, or --backup-unencrypted".to_owned()
            );
        }
    };
    let [interval, full_interval] = ["backup-interval", "backup-full"].map(|name| duration(matches, name));
    if interval.min(full_interval) < INTERVAL_MIN {
        return Err(format!("--backup-interval and --backup-full must be {INTERVAL_MIN:?} at least"));
    }
    let location = BucketSettings {
        endpoint: text("backup-endpoint"),
        region: text("backup-region"),
        ca_file: text("backup-ca-file").map(PathBuf::from),
        ..bucket_settings(&url)
    };
    let bucket = Bucket::open(&location).map_err(|why| format!("--backup-to: {why}"))?;
    let keep = Some(duration(matches, "backup-keep")).filter(|keep| !keep.is_zero());
    let keys = recipients.as_ref().map_or(0, Recipients::fingerprint);
    let times = [interval, full_interval, keep.unwrap_or_default()].map(|time| time.as_secs());
    let shared_flags =
        SHARED_WITH_COMMANDS.iter().filter_map(|name| Some(format!(" --{name} {}", quoted(text(name)?))));
    Ok(Some(BackupSettings {
        command_arguments: format!("{}{}", quoted(bucket.to_string()), shared_flags.collect::<String>()),
        fingerprint: crc32c::crc32c(format!("{bucket} {keys} {times:?}").as_bytes()),
        restores_with: identities(matches, recipients.as_ref())?,
        lag_bytes_max: count(matches, "backup-max-lag-bytes"),
        bucket,
        ca_file: location.ca_file,
        recipients,
        interval,
        full_interval,
        keep,
    }))
}

fn identities(matches: &ArgMatches, recipients: Option<&Recipients>) -> Result<Option<Identities>, String> {
    let files: Vec<PathBuf> = list(matches, "backup-identity-file").into_iter().map(PathBuf::from).collect();
    match (is_given(matches, "restore-if-missing"), files.is_empty()) {
        (false, true) => Ok(None),
        (false, false) => Err("--backup-identity-file serves only --restore-if-missing: leave it out".to_owned()),
        (true, true) if recipients.is_some() => Err("--restore-if-missing needs --backup-identity-file".to_owned()),
        (true, true) => Ok(Some(Identities::default())),
        (true, false) => {
            let identities = Identities::read(&files).map_err(|why| format!("--backup-identity-file: {why}"))?;
            if recipients.is_some_and(|recipients| !identities.fit(recipients)) {
                return Err("--backup-identity-file has the private key of none of --backup-recipients".to_owned());
            }
            Ok(Some(identities))
        }
    }
}

/// A user who gives one of these flags believes that there is a backup.
fn check_none_given(matches: &ArgMatches) -> Result<(), String> {
    let names = EFFECTIVE.iter().map(|flag| flag.name);
    let is_set = |name: &&str| {
        let value = matches.get_raw(name).and_then(|mut values| values.next()).unwrap_or_default();
        let is_off = matches.try_get_one::<bool>(name).is_ok_and(|switch| switch == Some(&false));
        matches.value_source(name) == Some(ValueSource::CommandLine) && !value.is_empty() && !is_off
    };
    let given = names.filter(|name| name.starts_with("backup-") || *name == "restore-if-missing").find(is_set);
    given.map_or(Ok(()), |name| Err(format!("--{name} needs --backup-to; to run without a backup, add --no-backup")))
}
