//! The effects of a replica's flags.

use std::path::Path;

use kit::pki::TestCa;

/// The arguments, and a text expected in the printed settings. `FILES` is the directory of `write_files`.
pub(super) const EFFECTS: &[(&str, &str)] = &[
    ("--replica-of=http://a:1,http://b:2", r#"urls: ["http://a:1", "http://b:2"]"#),
    ("--replica-of=http://a:1", "quota_bytes: Some(8589934592)"),
    ("--replica-of=http://a:1 --replica-user-file=FILES/user", "user_file: Some("),
    ("--replica-of=https://a:1 --replica-cacert=FILES/ca", "cacert: Some("),
    (
        "SECURE --trusted-ca-file=/a --replica-of=https://a:1 --replica-cacert=FILES/ca --replica-cert=FILES/cert \
         --replica-key=FILES/key",
        "certificate: Some(",
    ),
];

/// A start reads these files while it checks its flags.
pub(super) fn write_files(dir: &Path) {
    let ca = TestCa::new("authority");
    let pair = ca.server();
    for (name, content) in [("ca", ca.pem.as_str()), ("cert", &pair.cert), ("key", &pair.key), ("user", "root:secret")]
    {
        std::fs::write(dir.join(name), content).expect("a file");
    }
}
