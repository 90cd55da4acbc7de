//! Settings that cannot work stop the start with one line. None reaches a library that would panic at it.

use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};

use super::destination::{Destination, VARIABLES, check_has, sample, upload};

#[test]
fn a_wrong_setting_is_refused_in_one_line() {
    let scratch = tempfile::tempdir().unwrap();
    let file = |name: &str, text: String| {
        std::fs::write(scratch.path().join(name), text).unwrap();
        format!("--backup-to=file:///none --backup-recipients={}/{name}", scratch.path().display())
    };
    let read = |name: &str| std::fs::read_to_string(sample(name)).unwrap();
    let endpoint = format!("--backup-unencrypted --backup-endpoint=http://127.0.0.1:{}", free_port());
    let s3 = format!("--backup-to=s3://bucket/a {endpoint}");
    let low_order = "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z";
    for (flags, variable, part) in [
        ("--backup-interval=5s".to_owned(), "", "needs --backup-to"),
        ("--backup-region=far-1".to_owned(), "", "needs --backup-to"),
        ("--restore-if-missing".to_owned(), "", "needs --backup-to"),
        ("--backup-to=file:///none".to_owned(), "", "holds every Secret"),
        (file("empty", "# nothing\n".into()), "", "has no key"),
        (file("private", read("classic.key")), "", "is a private key"),
        (file("mixed", read("classic.pub") + &read("quantum.pub")), "", "does not mix"),
        (file("low", low_order.into()), "", "is no public key"),
        (file("sound", read("classic.pub")) + " --restore-if-missing", "", "needs --backup-identity-file"),
        (
            file("other", read("classic.pub"))
                + " --restore-if-missing --backup-identity-file="
                + &sample("quantum.key"),
            "",
            "private key of none",
        ),
        (format!("{s3} --backup-interval=999ms"), "", "at least"),
        (format!("{s3} --backup-to=ftp://bucket"), "", "not one of"),
        (format!("{s3} --backup-to=file://relative"), "", "three slashes"),
        (format!("{s3} --backup-to=s3://key:test-secret@bucket"), "", "no credentials"),
        (format!("{s3} --backup-to=s3://bücket"), "", "name of a bucket"),
        (format!("{s3} --backup-to=s3://bucket/a/../b"), "", "its path"),
        (format!("{s3} --backup-to=az://bucket"), "AZURE_STORAGE_ACCOUNT_NAME=", "AZURE_STORAGE_ACCOUNT_NAME"),
        (format!("{s3} --backup-endpoint=127.0.0.1:1"), "", "must be a URL"),
        (format!("{s3} --backup-endpoint=http://127.0.0.1:99999"), "", "must be a URL"),
        (format!("{s3} --backup-region=é"), "", "a region is"),
        (format!("{s3} --backup-ca-file={}", sample("classic.pub")), "", "no certificate"),
        (s3.clone(), "AWS_SESSION_TOKEN=test-secret\nb", "AWS_SESSION_TOKEN must be"),
        (s3.clone(), "AWS_REGION=a b", "AWS_REGION must be"),
        (s3.clone(), "AWS_ENDPOINT_URL=no url", "AWS_ENDPOINT_URL must be"),
    ] {
        let server = Server::prepare(&[]);
        let mut command = sternpost(&flags);
        command.arg("--data-dir").arg(server.data()).args(["--listen-client-urls", &server.url()]);
        let ended = command.envs(VARIABLES).envs(variable.split_once('=')).run();
        ended.check_refusal(part);
        let complaint = ended.stderr;
        assert!(!server.data().exists() && !complaint.contains("test-secret") && !complaint.contains("AGE-SECRET"));
    }
}

#[tokio::test]
async fn only_root_asks_for_an_upload_and_only_of_a_server_with_a_backup() {
    let server = Server::start(&["--bcrypt-cost=4"]).await;
    check_has(&server.run("backup now").unwrap_err(), "start it with --backup-to");
    let mut client = super::destination::client(&server).await;
    for user in ["root", "other"] {
        client.user_add(user, "password", None).await.unwrap();
    }
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    check_has(&server.run("backup now --user other:password").unwrap_err(), "permission denied");
}

#[tokio::test]
async fn the_variables_of_the_commands_stop_no_drill() {
    let destination = Destination::directory();
    let variables = "export ETCD_BACKUP_ENDPOINT=http://127.0.0.1:1 ETCD_BACKUP_REGION=far-1";
    let [without, with_own_prefix, overridden] =
        [Server::prepare(&[]), destination.prepare(&[]), destination.prepare(&["--no-backup", "--restore-if-missing"])];

    for (mut drill, backs_up) in [(without, false), (with_own_prefix, true), (overridden, false)] {
        drill.limit(Some(variables.to_owned()));
        drill.start_again().await;
        if backs_up {
            upload(&drill, "");
        } else {
            check_has(&drill.run("backup now").unwrap_err(), "the server has no backup");
        }
    }
}
