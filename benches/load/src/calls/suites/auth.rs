//! The suite `auth`: many users and roles, and one user with many permissions.

use crate::calls::client::{AT_ONCE, Client, end_of, get, has_one_key, put};
use crate::calls::store::Store;
use crate::calls::timer::{Outcome, Row, Timer, ensure, expect_count};
use crate::pb::authpb::{Permission, permission};
use crate::pb::etcdserverpb as pb;
use crate::worker::RANGE;

const ENABLE: &str = "/etcdserverpb.Auth/AuthEnable";
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
const USER_ADD: &str = "/etcdserverpb.Auth/UserAdd";
const USER_GET: &str = "/etcdserverpb.Auth/UserGet";
const USER_GRANT_ROLE: &str = "/etcdserverpb.Auth/UserGrantRole";
const ROLE_ADD: &str = "/etcdserverpb.Auth/RoleAdd";
const ROLE_GET: &str = "/etcdserverpb.Auth/RoleGet";
const ROLE_LIST: &str = "/etcdserverpb.Auth/RoleList";
const ROLE_DELETE: &str = "/etcdserverpb.Auth/RoleDelete";
const ROLE_GRANT: &str = "/etcdserverpb.Auth/RoleGrantPermission";

const PASSWORD: &str = "password";
const ROOT: &str = "root";
/// The user and the role with many permissions.
const WIDE: &str = "wide";

pub(super) async fn run(timer: &mut Timer<'_>) -> Outcome {
    let count = timer.keys() / 400;
    let client = &mut timer.store.client;
    client.put_in_txns((0..count).map(|number| put(&format!("{}k", shared_prefix(number)), ""))).await?;
    add_user(client, ROOT).await?;
    add_user(client, WIDE).await?;
    client.call::<()>(ENABLE, &()).await?;
    log_in(client, ROOT).await?;
    timer.settle().await?;

    grants(timer, count).await?;
    uses(timer, count).await?;

    log_in(&mut timer.store.client, ROOT).await?;
    timer.settle().await?;
    let deletions = (0..count).map(|number| pb::AuthRoleDeleteRequest { role: tenant(number) });
    let delete = async |store: &mut Store<'_>| store.client.call_each(ROLE_DELETE, 1, deletions, |()| Ok(())).await;
    timer
        .time_and_check(Row::write("auth: delete the roles"), delete, async |store| {
            expect_roles(&store.client, 2).await
        })
        .await
}

async fn grants(timer: &mut Timer<'_>, count: u64) -> Outcome {
    let add_users = async |store: &mut Store<'_>| {
        for number in 0..count {
            add_user(&store.client, &tenant(number)).await?;
            store.client.call::<()>(ROLE_GRANT, &permission(&tenant(number), &own_prefix(number))).await?;
        }
        Ok(())
    };
    let row = Row::write("auth: add users, each with a role").needed();
    timer.time_and_check(row, add_users, async |store| expect_roles(&store.client, count + 2).await).await?;

    let ranges = (0..count).map(|number| permission(WIDE, &shared_prefix(number)));
    let grant = async |store: &mut Store<'_>| store.client.call_each(ROLE_GRANT, 1, ranges, |()| Ok(())).await;
    let check = async |store: &mut Store<'_>| {
        let role: pb::AuthRoleGetResponse =
            store.client.call(ROLE_GET, &pb::AuthRoleGetRequest { role: WIDE.into() }).await?;
        expect_count("permissions", role.perm.len(), count)
    };
    timer.time_and_check(Row::write("auth: grant many ranges to a role").needed(), grant, check).await?;

    let roles = (0..count).map(|number| pb::AuthUserGrantRoleRequest { user: WIDE.into(), role: tenant(number) });
    let grant = async |store: &mut Store<'_>| store.client.call_each(USER_GRANT_ROLE, 1, roles, |()| Ok(())).await;
    let check = async |store: &mut Store<'_>| {
        let user: pb::AuthUserGetResponse =
            store.client.call(USER_GET, &pb::AuthUserGetRequest { name: WIDE.into() }).await?;
        expect_count("roles", user.roles.len(), count + 1)
    };
    timer.time_and_check(Row::write("auth: grant many roles to a user").needed(), grant, check).await
}

async fn uses(timer: &mut Timer<'_>, count: u64) -> Outcome {
    let logins = async |store: &mut Store<'_>| {
        for turn in 0..50 {
            log_in(&mut store.client, &tenant(turn % count)).await?;
        }
        Ok(())
    };
    timer.time(Row::write("auth: 50 logins"), logins).await?;

    log_in(&mut timer.store.client, WIDE).await?;
    timer.settle().await?;
    let gets = (0..2000).map(|turn| get(&format!("{}k", shared_prefix(turn % count))));
    let row = Row::read("auth: 2,000 gets with many ranges");
    timer.time(row, async |store| store.client.call_each(RANGE, AT_ONCE, gets, has_one_key).await).await?;
    let puts = (0..2000).map(|turn| put(&format!("{}k", own_prefix(turn % count)), ""));
    timer
        .time(Row::write("auth: 2,000 puts with many ranges"), async |store| store.client.put_each(AT_ONCE, puts).await)
        .await
}

/// The name of a user, and of that user's role.
fn tenant(number: u64) -> String {
    format!("tenant-{number}")
}

fn own_prefix(number: u64) -> String {
    format!("/tenants/{number}/")
}

fn shared_prefix(number: u64) -> String {
    format!("/shared/{number}/")
}

fn permission(role: &str, prefix: &str) -> pb::AuthRoleGrantPermissionRequest {
    let perm_type = permission::Type::Readwrite.into();
    let perm = Some(Permission { perm_type, key: prefix.into(), range_end: end_of(prefix) });
    pb::AuthRoleGrantPermissionRequest { name: role.into(), perm }
}

/// The user gets a new role of the same name.
async fn add_user(client: &Client, name: &str) -> Outcome {
    let user = pb::AuthUserAddRequest { name: name.into(), password: PASSWORD.into(), ..Default::default() };
    client.call::<()>(USER_ADD, &user).await?;
    client.call::<()>(ROLE_ADD, &pb::AuthRoleAddRequest { name: name.into() }).await?;
    client.call(USER_GRANT_ROLE, &pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() }).await
}

async fn log_in(client: &mut Client, name: &str) -> Outcome {
    client.connection.token = None;
    let request = pb::AuthenticateRequest { name: name.into(), password: PASSWORD.into() };
    let reply: pb::AuthenticateResponse = client.call(AUTHENTICATE, &request).await?;
    ensure(!reply.token.is_empty(), "a login has no token")?;
    client.connection.token = Some(reply.token.try_into()?);
    Ok(())
}

async fn expect_roles(client: &Client, roles: u64) -> Outcome {
    expect_count("roles", client.call::<pb::AuthRoleListResponse>(ROLE_LIST, &()).await?.roles.len(), roles)
}
