//! The calls of operators and their tools: status, members, alarms, hashes.

use etcd_client::{AlarmAction, AlarmType, CompactionOptions};
use kit::support::client::unary;
use kit::wire::{AuthStatusRequest, AuthStatusResponse, DefragmentRequest, DefragmentResponse};
use tonic::Code;

use super::{as_refused, connected, refused};

#[tokio::test]
async fn the_status_is_that_of_a_leader_with_data() {
    let (_server, mut client) = connected().await;
    client.put("a", "1", None).await.unwrap();
    let status = client.status().await.unwrap();
    let header = status.header().unwrap();
    assert_eq!((header.revision(), status.leader()), (2, header.member_id()));
    assert!(status.db_size() > 0 && status.raft_used_db_size() > 0 && status.raft_term() >= 1 && !status.is_learner());
    let numbers: Vec<u32> = status.version().split('.').map(|number| number.parse().expect("a number")).collect();
    assert!(numbers.len() == 3 && numbers >= vec![3, 5, 13], "{}", status.version());
    assert!(status.errors().is_empty());
}

#[tokio::test]
async fn the_only_member_is_the_one_that_answers() {
    let (server, mut client) = connected().await;
    let list = client.member_list().await.unwrap();
    let header = list.header().unwrap();
    assert_eq!(header.revision(), 0);
    match list.members() {
        [member] => {
            assert_eq!(member.id(), header.member_id());
            assert_eq!(member.client_urls(), [server.url()]);
            assert!(!member.is_learner());
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn an_alarm_stops_puts_until_it_is_cleared() {
    let (_server, mut client) = connected().await;
    client.put("a", "1", None).await.unwrap();
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
    let alarms = client.alarm(AlarmAction::Get, AlarmType::None, None).await.unwrap();
    assert!(matches!(alarms.alarms(), [alarm] if alarm.alarm() == AlarmType::Nospace));
    let no_space = as_refused(Code::ResourceExhausted, "mvcc: database space exceeded");
    assert_eq!(refused(client.put("a", "2", None).await), no_space);
    assert_eq!(refused(client.lease_grant(100, None).await), no_space);
    assert_eq!(refused(client.lease_grant(9_000_000_001, None).await), no_space, "the alarm goes first");
    assert_eq!(client.delete("a", None).await.unwrap().deleted(), 1, "deleting is what helps");
    client.alarm(AlarmAction::Deactivate, AlarmType::Nospace, None).await.unwrap();
    client.put("a", "3", None).await.unwrap();
}

#[tokio::test]
async fn the_hash_follows_the_data_and_not_the_time() {
    let (_server, mut client) = connected().await;
    client.put("a", "1", None).await.unwrap();
    client.put("b", "1", None).await.unwrap();
    let first = client.hash_kv(2).await.unwrap();
    client.put("c", "1", None).await.unwrap();
    assert_eq!(client.hash_kv(2).await.unwrap().hash(), first.hash());
    assert_ne!(client.hash_kv(0).await.unwrap().hash(), first.hash());
    assert_eq!(
        refused(client.hash_kv(9).await),
        as_refused(Code::OutOfRange, "mvcc: required revision is a future revision")
    );
}

#[tokio::test]
async fn the_hash_over_no_keys_is_that_of_etcd_over_the_same_history() {
    let (_server, mut client) = connected().await;
    client.put("a", "1", None).await.unwrap();
    client.put("b", "1", None).await.unwrap();
    client.compact(2, Some(CompactionOptions::new().with_physical())).await.unwrap();
    client.delete("a", None).await.unwrap();
    assert_eq!(client.hash_kv(0).await.unwrap().hash(), 3_397_199_720, "one key is left");
    client.delete("b", None).await.unwrap();
    assert_eq!(client.hash_kv(0).await.unwrap().hash(), 1_785_112_597, "none is left");
}

#[tokio::test]
async fn a_method_that_nobody_knows_is_unimplemented() {
    let (server, mut client) = connected().await;
    let outcome = unary::<_, ()>(&server.channel(), "/etcdserverpb.KV/NoSuch", ()).await;
    assert_eq!(outcome.expect_err("it is unknown").code(), Code::Unimplemented);
    client.put("a", "1", None).await.unwrap();
}

#[tokio::test]
async fn users_and_roles_are_not_in_use() {
    let (server, mut client) = connected().await;
    let status: AuthStatusResponse =
        unary(&server.channel(), "/etcdserverpb.Auth/AuthStatus", AuthStatusRequest {}).await.expect("an answer");
    assert!(!status.enabled && status.header.is_some_and(|header| header.revision == 1));
    assert_eq!(refused(client.auth_enable().await), as_refused(Code::FailedPrecondition, "root user does not exist"));
}

#[tokio::test]
async fn defragmenting_changes_nothing_but_the_file_and_is_answered_without_a_header() {
    let (server, mut client) = connected().await;
    for number in 0..20 {
        client.put("a", format!("{number}"), None).await.unwrap();
    }
    client.compact(20, None).await.unwrap();
    let before = client.hash_kv(20).await.unwrap().hash();
    // Also while puts are refused: it is what frees space.
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
    client.defragment().await.unwrap();
    let path = "/etcdserverpb.Maintenance/Defragment";
    let answer: DefragmentResponse = unary(&server.channel(), path, DefragmentRequest {}).await.expect("an answer");
    assert_eq!(answer.header, None);
    assert_eq!(client.hash_kv(20).await.unwrap().hash(), before);
    assert_eq!(client.get("a", None).await.unwrap().kvs()[0].value(), b"19");
}

#[tokio::test]
async fn the_hash_follows_keys_leases_and_users() {
    let (_server, mut client) = connected().await;
    let mut hashes = vec![client.hash().await.unwrap().hash()];
    assert_eq!(client.hash().await.unwrap().hash(), hashes[0]);
    client.put("a", "1", None).await.unwrap();
    hashes.push(client.hash().await.unwrap().hash());
    client.lease_grant(600, None).await.unwrap();
    hashes.push(client.hash().await.unwrap().hash());
    client.role_add("team").await.unwrap();
    hashes.push(client.hash().await.unwrap().hash());
    assert!(hashes.windows(2).all(|pair| pair[0] != pair[1]), "{hashes:?}");
}

#[tokio::test]
async fn a_request_of_32_mib_is_stored_and_survives_a_kill() {
    let mut server = kit::support::server::Server::start(&["--max-request-bytes=33554432"]).await;
    let connect = async |url| {
        etcd_client::Client::connect([url], None).await.unwrap().kv_client().max_decoding_message_size(usize::MAX)
    };
    let (mut client, value) = (connect(server.url()).await, vec![7; (32 << 20) - 100]);
    assert_eq!(
        refused(client.put("a", vec![7; 32 << 20], None).await),
        as_refused(Code::InvalidArgument, "request is too large")
    );
    client.put("a", value.clone(), None).await.unwrap();
    server.kill();
    server.start_again().await;
    assert!(connect(server.url()).await.get("a", None).await.unwrap().kvs()[0].value() == value);
}
