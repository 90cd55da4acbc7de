//! The effects of the flags for the backup. Reading them builds a client, and sends nothing.

/// The arguments, and a text expected in the printed settings.
pub(super) const EFFECTS: &[(&str, &str)] = &[
    ("--backup-to=file:///b --backup-unencrypted", "recipients: None, interval: 10s, full_interval: 86400s"),
    ("--backup-to=file:///b --backup-recipients=SAMPLES/classic.pub", "recipients: Some("),
    ("BUCKET --backup-interval=2s --backup-full=3s", "interval: 2s, full_interval: 3s, keep: Some(604800s)"),
    ("BUCKET --backup-keep=0 --backup-max-lag-bytes=5", "keep: None, lag_bytes_max: 5"),
    ("BUCKET --backup-endpoint=http://127.0.0.1:2", "http://127.0.0.1:2/bucket"),
    ("--no-backup", "wants_no_backup: true"),
    ("BUCKET --restore-if-missing --no-backup", "backup: None, wants_no_backup: true"),
    ("--backup-recipients=/missing --no-backup", "backup: None, wants_no_backup: true"),
    ("BUCKET --backup-region=far-1", "region: \"far-1\""),
    ("BUCKET --backup-ca-file=SAMPLES/ca.crt", "/ca.crt\"), recipients"),
    ("BUCKET --restore-if-missing --backup-identity-file=SAMPLES/classic.key", "restores_with: Some(Identities(1))"),
];

/// Expands the abbreviations in a row.
pub(super) fn in_full(line: &str) -> String {
    line.replace("BUCKET", "--backup-to=s3://bucket --backup-unencrypted --backup-endpoint=http://127.0.0.1:1")
        .replace("SAMPLES", "../tests/process/backups/samples")
}
