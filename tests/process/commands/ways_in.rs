//! The server's hints: reflection, `GET /`, the start's line, and the gateway's word on base64.

use std::process::Stdio;

use bytes::Bytes;
use kit::support::client::raw;
use kit::support::page::{ask, ask_with};
use kit::support::server::{Server, free_port};
use prost::encoding::string;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::guarded;

/// The fields of a reflection request.
const FILE_CONTAINING_SYMBOL: u32 = 4;
const LIST_SERVICES: u32 = 7;

fn request(field: u32, text: &str) -> Vec<Bytes> {
    let mut message = Vec::new();
    string::encode(field, &text.to_owned(), &mut message);
    vec![message.into()]
}

#[tokio::test]
async fn reflection_describes_the_services_without_a_login_and_opens_no_data() {
    let server = guarded().await;
    let channel = server.channel();
    for path in [
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
    ] {
        for (field, text, part) in [
            (LIST_SERVICES, "*", "grpc.health.v1.Health"),
            (LIST_SERVICES, "*", "etcdserverpb.KV"),
            // The server's own type has bytes in place of these events.
            (FILE_CONTAINING_SYMBOL, "etcdserverpb.Watch", ".mvccpb.Event"),
        ] {
            let reply = raw(&channel, path, request(field, text)).await.unwrap().unwrap();
            assert!(String::from_utf8_lossy(&reply).contains(part), "{path}: {part}");
        }

        let too_long = raw(&channel, path, request(LIST_SERVICES, &"*".repeat(2000))).await;
        assert!(!matches!(too_long, Ok(Some(_))), "{path}");
    }

    let refusal = raw(&channel, "/etcdserverpb.KV/Range", request(1, "a")).await.unwrap_err();
    assert_eq!(refusal.message(), "etcdserver: user name is empty");
}

#[tokio::test]
async fn the_routes_that_the_index_names_work_as_printed() {
    let server = Server::start(&[]).await;
    let (status, index) = ask(&server.url(), "GET", "/").await;
    assert_eq!(status, 200);

    for path in ["/health", "/livez", "/readyz", "/metrics", "/version"] {
        assert!(index.contains(path) && ask(&server.url(), "GET", path).await.0 == 200, "{path}");
    }
    for line in index.lines().map(str::trim).filter(|line| line.starts_with("/v3/")) {
        let (path, body) = line.split_once(' ').unwrap();
        assert_eq!(ask_with(&server.url(), &format!("POST {path} HTTP/1.0\r\nhost: a"), body).await.0, 200, "{line}");
    }
    assert_eq!(server.run("get colour").unwrap(), "colour\nblue\n");
}

#[tokio::test]
async fn the_gateway_says_that_a_value_is_not_base64() {
    let server = Server::start(&[]).await;
    let body = r#"{"key":"YQ==","value":"hello"}"#;
    let (status, answer) = ask_with(&server.url(), "POST /v3/kv/put HTTP/1.0\r\nhost: a", body).await;
    assert!(
        status == 400 && answer.contains("value: the string is not base64") && !answer.contains("hello"),
        "{answer}"
    );
}

#[tokio::test]
async fn the_start_names_a_command_and_the_web_ui() {
    let server = Server::start(&[]).await;
    let line = server.await_line("try `").await;
    assert!(
        line.contains(&format!("`sternpost put colour blue --endpoints {}`; --listen-ui-urls ", server.url())),
        "{line}"
    );

    let url = format!("http://127.0.0.1:{}", free_port());
    let server = Server::start(&["--listen-ui-urls", &url]).await;
    server.await_line(&format!("the web UI is at {url}")).await;
}

#[tokio::test]
async fn with_tls_the_start_names_the_advertised_url_and_the_certificates() {
    let (files, ca) = (tempfile::tempdir().unwrap(), kit::pki::TestCa::new("clients"));
    let (own, port) = (ca.server(), free_port());
    let mut command = kit::support::program::sternpost(&format!(
        "--listen-client-urls https://127.0.0.1:{port} --advertise-client-urls https://localhost:{port} --client-cert-auth"
    ));
    for (flag, pem) in [("cert-file", &own.cert), ("key-file", &own.key), ("trusted-ca-file", &ca.pem)] {
        std::fs::write(files.path().join(flag), pem).unwrap();
        command.arg(format!("--{flag}={flag}"));
    }

    let mut command = tokio::process::Command::from(command);
    let mut server = command.current_dir(files.path()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut log = BufReader::new(server.stderr.take().unwrap()).lines();
    let mut line = String::new();
    while !line.contains("try `") {
        line = log.next_line().await.unwrap().unwrap_or_else(|| panic!("the server has ended: {line}"));
    }
    assert!(
        line.contains(&format!("--endpoints https://localhost:{port} --cacert FILE --cert FILE --key FILE`")),
        "{line}"
    );
}
