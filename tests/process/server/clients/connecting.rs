//! How the commands reach a server, and what they say if they cannot.

use std::path::Path;
use std::process::Command;

use etcd_client::{AlarmAction, AlarmType};
use kit::pki::{Pair, TestCa, expired};
use kit::support::program::{Run, sternpost};
use kit::support::server::{Server, free_port};

use super::connected;
use super::users::guarded;

/// The program in a directory, without environment variables.
fn command_in(directory: &Path, line: &str) -> Command {
    let mut command = sternpost(line);
    command.current_dir(directory).env_clear();
    command
}

#[track_caller]
fn check(directory: &Path, line: &str, code: i32, part: &str) {
    let ended = command_in(directory, line).run();
    let said = ended.text();
    assert!(ended.status.code() == Some(code) && said.contains(part), "{ended:?}");
    assert!(code != 1 || said.lines().count() == 1, "{ended:?}");
}

fn save(directory: &Path, name: &str, pair: &Pair) {
    std::fs::write(directory.join(format!("{name}.crt")), &pair.cert).unwrap();
    std::fs::write(directory.join(format!("{name}.key")), &pair.key).unwrap();
}

#[tokio::test]
async fn every_command_takes_endpoints_as_etcdctl_does() {
    let (server, mut client) = connected().await;
    client.put("a", "1", None).await.unwrap();
    let here = server.scratch();
    let url = server.url();
    // It accepts connections and never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let absent = "unix://absent";
    for (line, part) in [("snapshot save file", " keys=1 "), ("history a", "created"), ("health", "is healthy")] {
        check(here, &format!("{line} --help"), 0, "[env: ETCDCTL_ENDPOINTS]");
        command_in(here, line).env("ETCDCTL_ENDPOINTS", &url).run().check(0, part);
        check(here, &format!("--endpoints {url} {line}"), 0, part);
        check(here, &format!("--user=a:b --endpoints={} {line}", url.trim_start_matches("http://")), 0, part);
        check(here, &format!("{line} --endpoints {absent},{url}"), i32::from(line == "health"), part);
        check(here, &format!("{line} --endpoints {absent}"), 1, "unix://absent: No such file");
        check(here, &format!("{line} --endpoints {url} --discovery-srv a"), 1, "not supported");
    }
    check(here, &format!("show a --endpoints {} --endpoints {url}", silent.local_addr().unwrap()), 0, "\n1");
}

#[tokio::test]
async fn a_failure_of_tls_names_its_cause_and_the_next_step() {
    let mut server = Server::prepare(&[]);
    let here = &server.scratch().to_owned();
    let ca = TestCa::new("ours");
    let stranger = TestCa::new("theirs");
    std::fs::write(here.join("ca"), &ca.pem).unwrap();
    std::fs::write(here.join("other-ca"), &stranger.pem).unwrap();
    save(here, "server", &ca.issue("server", &["127.0.0.1"], |_| {}));
    save(here, "good", &ca.client("good"));
    save(here, "old", &ca.issue("old", &[], expired));
    save(here, "foreign", &stranger.client("foreign"));
    for (flag, file) in [("cert-file", "server.crt"), ("key-file", "server.key"), ("trusted-ca-file", "ca")] {
        server.give(&[&format!("--{flag}={}", here.join(file).display())]);
    }
    let port = free_port();
    let secure = format!("127.0.0.1:{port}");
    server.listen_too(format!("https://{secure}"));
    server.start_again().await;
    let clear = server.url().replace("http://", "");
    let own = |name: &str| format!("{secure} --cacert ca --cert {name}.crt --key {name}.key");
    check(here, &format!("snapshot save file --endpoints {}", own("good")), 0, "saved ");
    for (flags, part) in [
        (secure.clone(), "TLS"),
        (format!("{clear} --cacert ca"), "write http://"),
        (format!("{secure} --cacert ca"), "give --cert and --key"),
        (format!("{secure} --cacert other-ca"), "no CA in --cacert=other-ca issued it"),
        (format!("localhost:{port} --cacert ca"), "it is for [127.0.0.1], not for localhost"),
        (own("old"), "--cert=old.crt: it has expired"),
        (own("foreign"), "--cert=foreign.crt: give one from a CA in its --trusted-ca-file"),
    ] {
        for line in ["history a", "snapshot save file", "health"] {
            let line = format!("{line} --endpoints {flags}");
            check(here, &line, 1, part);
            check(here, &line, 1, flags.split(' ').next().unwrap());
        }
    }
}

#[tokio::test]
async fn a_missing_or_wrong_login_names_the_flag() {
    let (server, _, _) = guarded(&[]).await;
    for line in ["history /ann/a", "snapshot save file"] {
        let line = format!("{line} --endpoints {}", server.url());
        check(server.scratch(), &line, 1, "give --user NAME:PASSWORD");
        check(server.scratch(), &format!("{line} --user ann:wrong"), 1, "check --user and --password");
    }
}

#[tokio::test]
async fn health_is_judged_at_a_url_that_serves_only_grpc() {
    let pages = format!("--listen-client-http-urls=http://127.0.0.1:{}", free_port());
    let server = Server::start(&[&pages]).await;
    let mut client = etcd_client::Client::connect([server.url()], None).await.unwrap();
    let line = format!("health --endpoints {}", server.url());
    check(server.scratch(), &line, 0, "is healthy");

    client.alarm(AlarmAction::Activate, AlarmType::Corrupt, None).await.unwrap();
    check(server.scratch(), &line, 1, "alarm:CORRUPT");
    client.alarm(AlarmAction::Deactivate, AlarmType::Corrupt, None).await.unwrap();

    client.user_add("root", "secret", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.user_add("nobody", "secret", None).await.unwrap();
    client.auth_enable().await.unwrap();
    check(server.scratch(), &line, 1, "give --user NAME:PASSWORD");
    check(server.scratch(), &format!("{line} --user nobody:secret"), 0, "is healthy");
}

#[test]
fn help_and_version_are_words_too() {
    let here = tempfile::tempdir().unwrap();
    for (word, flag) in [("help", "--help"), ("version", "--version"), ("help snapshot save", "snapshot save --help")] {
        let [by_word, by_flag] = [word, flag].map(|line| command_in(here.path(), line).run());
        assert_eq!(by_word.stderr, by_flag.stderr);
        assert_eq!(by_word.printed(), by_flag.printed());
    }
    check(here.path(), "help nonsense", 2, "nonsense");
}

#[tokio::test]
async fn wrong_flags_and_ports_are_named() {
    let metrics = format!("http://127.0.0.1:{}", free_port());
    let server = Server::start(&[&format!("--listen-metrics-urls={metrics}")]).await;
    let here = server.scratch();
    let url = server.url();
    check(here, &format!("history a --endpoints {metrics}"), 1, "names its client port");
    // The second endpoint is refused in any case, so nothing is dialled.
    check(here, "health --endpoints 127.0.0.1:99999,wrong://a", 1, "the port is not a number up to 65535");
    for line in ["history a", "snapshot save file", "health"] {
        check(here, &format!("{line} --endpoints {url} --cert a"), 2, "--cert needs --key");
        check(here, &format!("--keepalive-time 5s --endpoints {url} {line}"), 2, "etcdctl's --keepalive-time");
    }
}
