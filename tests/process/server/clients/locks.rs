//! Locks and elections with contenders that wait, leave and lose their leases.

use etcd_client::{Client, LockOptions, ProclaimOptions, ResignOptions};
use kit::support::page::Metrics;

use super::{connected, refused};

const WATCHES: &str = "etcd_debugging_mvcc_watcher_total";

async fn lease(client: &mut Client) -> i64 {
    client.lease_grant(600, None).await.unwrap().id()
}

#[tokio::test]
async fn a_lock_passes_over_contenders_that_left_or_expired() {
    let (server, mut client) = connected().await;
    let held = client.lock("door", None).await.unwrap();
    let mut contend = async |waiting| {
        let (lease, mut own) = (lease(&mut client).await, client.clone());
        let call = tokio::spawn(async move { own.lock("door", Some(LockOptions::new().with_lease(lease))).await });
        Metrics::reach(&server.url(), WATCHES, waiting).await;
        (lease, call)
    };
    let (leaving, expiring, patient) = (contend(1.0).await, contend(2.0).await, contend(3.0).await);
    leaving.1.abort();
    client.lease_revoke(expiring.0).await.unwrap();
    let freed = client.unlock(held.key()).await.unwrap().header().unwrap().revision();
    assert_eq!(refused(expiring.1.await.unwrap()).1, "mutex: session is expired");
    let next = patient.1.await.unwrap().unwrap();
    assert_eq!(next.key(), format!("door/{:x}", patient.0).as_bytes());
    assert!(next.header().unwrap().revision() >= freed);
}

#[tokio::test]
async fn an_observer_sees_each_leader_and_each_value() {
    let (_server, mut client) = connected().await;
    let mut observer = client.observe("chair").await.unwrap();
    let mut seen = async || observer.message().await.unwrap().unwrap().kv().unwrap().value().to_vec();
    let (first, second, mut other) = (lease(&mut client).await, lease(&mut client).await, client.clone());
    let leader = client.campaign("chair", "one", first).await.unwrap().take_leader().unwrap();
    assert_eq!(seen().await, b"one");
    let waiting = tokio::spawn(async move { other.campaign("chair", "three", second).await });
    let as_leader = Some(ProclaimOptions::new().with_leader(leader.clone()));
    client.proclaim("two", as_leader.clone()).await.unwrap();
    assert_eq!(seen().await, b"two");
    client.resign(Some(ResignOptions::new().with_leader(leader))).await.unwrap();
    waiting.await.unwrap().unwrap();
    assert_eq!(seen().await, b"three");
    assert_eq!(refused(client.proclaim("late", as_leader).await).1, "election: not leader");
}

#[tokio::test]
async fn a_contender_leaves_at_its_deadline_even_if_its_client_does_not_cancel() {
    let (server, mut client) = connected().await;
    let held = client.lock("door", None).await.unwrap();

    let socket = tokio::net::TcpStream::connect(server.url().trim_start_matches("http://")).await.unwrap();
    let (mut calls, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let call = tonic::codegen::http::Request::post(server.url() + "/v3lockpb.Lock/Lock");
    let call = call.header("content-type", "application/grpc").header("grpc-timeout", "200m");
    let (reply, mut body) = calls.send_request(call.body(()).unwrap(), false).unwrap();
    body.send_data(b"\0\0\0\0\x06\x0a\x04door"[..].into(), true).unwrap();
    assert_eq!(reply.await.unwrap().headers()["grpc-status"], "4");

    client.unlock(held.key()).await.unwrap();
    client.lock("door", None).await.unwrap();
}
