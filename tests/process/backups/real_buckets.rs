//! SeaweedFS, rclone, MinIO and Azurite as the bucket, and standard tools as the reader. The script `run` installs them.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kit::pki::TestCa;
use kit::support::program::{Run, program};
use kit::support::server::{Server, free_port};
use kit::{Rng, seed};

use super::destination::{AZURE_KEY, Contents, Destination, VARIABLES, check_has, noise, put, sample, upload};

const NO_TOOLS: &str = "tests/process/backups/run installs its tools";

/// The directory with `weed`, `rclone`, `minio`, `azurite-blob`, `age` and `etcdutl`.
fn tools() -> Option<PathBuf> {
    std::env::var_os("STERNPOST_TEST_BACKUP_TOOLS").map(PathBuf::from)
}

/// Ends with the test.
struct BucketServer(Child);

impl BucketServer {
    async fn start(command: &mut Command, port: u16) -> BucketServer {
        let server = BucketServer(command.envs(VARIABLES).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        let deadline = Instant::now() + Duration::from_secs(120);
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(Instant::now() < deadline, "{command:?} does not listen");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        server
    }
}

impl Drop for BucketServer {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

/// Incrementals, a full snapshot in several parts, a restart, a check, pruning and a restore. Returns the outcome of
/// the pruning.
async fn check_whole_life(destination: &Destination) -> Result<String, String> {
    let mut rng = Rng::new(seed());
    let mut server = destination.prepare(&[]);
    server.start_again().await;
    // The bucket may listen before it takes objects.
    assert!((0..60).any(|_| server.run("backup now").is_ok()), "{}", server.log());
    for nth in 0..18 {
        put(&server, &format!("large{nth}"), noise(&mut rng, 1 << 20)).await;
    }
    upload(&server, "--full");
    put(&server, "a", "1").await;
    server.kill();
    server.start_again().await;
    upload(&server, "");
    check_has(&destination.run("check", &[]).unwrap(), "compared 1 full snapshots");
    let pruned = destination.run("prune", &["--before", "now"]);
    assert_eq!(destination.run("list", &[]).unwrap().matches("  full snapshot ").count(), 1);
    assert!(destination.restored(&[]).await == Contents::of(&server).await);
    pruned
}

/// A signed PUT, repeated until the server is ready.
fn signed_put(port: u16, target: &str, flags: &[&str]) {
    let mut put = Command::new("curl");
    put.args(["--fail", "--silent", "--retry", "30", "--retry-all-errors", "--noproxy", "*", "--request", "PUT"]);
    put.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "test-key:test-secret"]).args(flags);
    assert!(put.arg(format!("http://127.0.0.1:{port}/{target}")).status().unwrap().success());
}

#[tokio::test]
async fn rclone_behind_tls_keeps_a_backup_whole() {
    let Some(tools) = tools() else { return kit::skip(NO_TOOLS) };
    let port = free_port();
    let mut destination = Destination { endpoint: Some(format!("https://127.0.0.1:{port}")), ..Destination::s3(port) };
    let root = destination.scratch.path().to_owned();
    let ca = TestCa::new("bucket");
    let pair = ca.server();
    for (name, pem) in [("ca.crt", &ca.pem), ("server.crt", &pair.cert), ("server.key", &pair.key)] {
        std::fs::write(root.join(name), pem).unwrap();
    }
    std::fs::create_dir_all(root.join("served/bucket")).unwrap();
    let mut command = Command::new(tools.join("rclone"));
    command.current_dir(&root).args(["serve", "s3", "served", "--cert", "server.crt", "--key", "server.key"]);
    command.args(["--config", "/dev/null", "--auth-key", "test-key,test-secret", "--addr"]);
    let _server = BucketServer::start(command.arg(format!("127.0.0.1:{port}")), port).await;
    check_has(&destination.run("list", &[]).unwrap_err(), "certificate");
    destination.ca_file = Some(root.join("ca.crt").display().to_string());
    check_whole_life(&destination).await.unwrap();
}

#[tokio::test]
async fn seaweedfs_keeps_a_backup_whole() {
    let Some(tools) = tools() else { return kit::skip(NO_TOOLS) };
    let port = free_port();
    let destination = Destination::s3(port);
    let mut command = Command::new(tools.join("weed"));
    command.current_dir(destination.scratch.path()).args([
        "server",
        "-s3",
        "-dir=.",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
    ]);
    command.args(["-master.volumeSizeLimitMB=64", "-volume.max=16", "-volume.minFreeSpace=0", "-s3.port.iceberg=0"]);
    command.args(["-master.telemetry=false", &format!("-s3.port={port}")]);
    for name in ["master.port", "volume.port", "filer.port"] {
        command.arg(format!("-{name}={}", free_port()));
    }
    for name in ["master", "volume", "filer", "s3"] {
        command.arg(format!("-{name}.port.grpc={}", free_port()));
    }
    let _server = BucketServer::start(&mut command, port).await;
    signed_put(port, "bucket", &[]);
    check_whole_life(&destination).await.unwrap();
}

#[tokio::test]
async fn azurite_keeps_a_backup_whole() {
    const CREATE_CONTAINER: &str = "const azure = require('@azure/storage-blob');
        const key = new azure.StorageSharedKeyCredential('test', process.env.AZURE_STORAGE_ACCOUNT_KEY);
        new azure.BlobServiceClient(process.argv[1], key).createContainer('bucket');";

    let Some(tools) = tools() else { return kit::skip(NO_TOOLS) };
    let port = free_port();
    let endpoint = format!("http://127.0.0.1:{port}/test");
    let destination = Destination {
        url: "az://bucket/prod".to_owned(),
        endpoint: Some(endpoint.clone()),
        ..Destination::directory()
    };

    let mut command = Command::new("node");
    command.arg(tools.join("azurite-blob")).current_dir(destination.scratch.path());
    command.args(["--disableTelemetry", "--blobHost", "127.0.0.1", "--blobPort", &port.to_string()]);
    let _server = BucketServer::start(command.env("AZURITE_ACCOUNTS", format!("test:{AZURE_KEY}")), port).await;
    check_has(&destination.run("list", &[]).unwrap_err(), "the container does not exist");

    let mut create = Command::new("node");
    create.envs(VARIABLES).env("NODE_PATH", tools.join("../lib/node_modules"));
    create.args(["--eval", CREATE_CONTAINER, &endpoint]).run().printed();
    check_whole_life(&destination).await.unwrap();
}

#[tokio::test]
async fn age_gunzip_and_etcdutl_restore_a_full_snapshot_whole() {
    let Some(tools) = tools() else { return kit::skip(NO_TOOLS) };
    for keys in ["classic", "quantum"] {
        let destination = Destination::directory();
        let server = destination.start(&["--backup-recipients", &sample(&format!("{keys}.pub"))]).await;
        put(&server, "a", "a-known-value").await;
        upload(&server, "--full");
        let script = r#"set -eo pipefail; "$0/age" -d -i "$1" "$2" | gunzip >snap; "$0/etcdutl" snapshot restore snap"#;
        let mut command = Command::new("bash");
        command
            .args(["-c", script])
            .arg(&tools)
            .arg(sample(&format!("{keys}.key")))
            .arg(&destination.objects("full")[1]);
        let ended = command.current_dir(destination.scratch.path()).output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        let restored = std::fs::read(destination.scratch.path().join("default.etcd/member/snap/db")).unwrap();
        check_has(&String::from_utf8_lossy(&restored), "a-known-value");
    }
}

/// MinIO, with a bucket that locks each version for 30 days.
async fn locked_minio(tools: &Path) -> (Destination, BucketServer) {
    const RULE: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
        <Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    const RULE_MD5: &str = "Content-MD5: pW7vq8+Mz5x5djdAkpIXqQ==";
    const RULE_SHA256: &str = "x-amz-content-sha256: 176afc6862076f3ea29c6af4e064cfaf4d612260cf864fa66b5fbe8b11f0a96c";

    let port = free_port();
    let destination = Destination::s3(port);
    let mut command = Command::new(tools.join("minio"));
    command.current_dir(destination.scratch.path()).args([
        "server",
        "--address",
        &format!("127.0.0.1:{port}"),
        "minio",
    ]);
    command.envs([("MINIO_ROOT_USER", "test-key"), ("MINIO_ROOT_PASSWORD", "test-secret")]);
    command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]).env("HOME", destination.scratch.path());
    let server = BucketServer::start(&mut command, port).await;

    signed_put(port, "bucket", &["--header", "x-amz-bucket-object-lock-enabled: true"]);
    signed_put(port, "bucket?object-lock=", &["--header", RULE_MD5, "--header", RULE_SHA256, "--data", RULE]);
    (destination, server)
}

#[tokio::test]
async fn minio_with_object_lock_keeps_a_backup_whole() {
    let Some(tools) = tools() else { return kit::skip(NO_TOOLS) };
    let (destination, _minio) = locked_minio(&tools).await;

    check_has(&check_whole_life(&destination).await.unwrap_err(), "delete markers hide them");
}

#[tokio::test]
async fn minio_with_object_lock_gives_a_pruned_moment_back_as_the_manual_says() {
    let Some(tools) = tools() else { return kit::skip(NO_TOOLS) };
    let (destination, _minio) = locked_minio(&tools).await;
    let server = destination.start(&[]).await;
    let good = put(&server, "colour", "good").await.to_string();
    let contents = Contents::of(&server).await;
    put(&server, "colour", "bad").await;
    upload(&server, "--full");

    let before = Command::new("date").args(["--utc", "+%FT%T.%NZ"]).run().printed();
    destination.run("prune", &["--before", "now"]).unwrap_err();
    check_has(&destination.restore(&["--at", &good]).err().unwrap(), "the backup lacks");
    drop(server);

    let page = include_str!("../../../docs/operate/backup.md");
    let block = page.split("```").find(|block| block.contains("--s3-version-at")).unwrap();
    let mut restored = Server::prepare(&["--ballast-bytes=1048576"]);
    let script =
        block.replace("BEFORE", before.trim()).replace("WHEN", &good).replace("backup.key", &destination.identity);
    let path = format!("{}:{}:/usr/bin:/bin", tools.display(), Path::new(&program()).parent().unwrap().display());
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", &script.replace("DIR", restored.data().to_str().unwrap())])
        .current_dir(destination.scratch.path());
    shell.env_clear().envs(VARIABLES).env("PATH", path).env("HOME", destination.scratch.path());
    shell
        .env("RCLONE_S3_PROVIDER", "Minio")
        .env("RCLONE_S3_ENDPOINT", destination.endpoint.as_ref().unwrap())
        .run()
        .printed();

    destination.attach(&mut restored);
    restored.start_again().await;
    assert_eq!(Contents::of(&restored).await, contents);
    upload(&restored, "");
    assert_eq!(destination.restored(&[]).await, contents);
    check_has(&destination.run("check", &[]).unwrap(), "the backup is sound");
}
