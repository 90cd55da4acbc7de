// Uses the Java library jetcd against the empty server at the URL of the first argument.

import io.etcd.jetcd.*;
import io.etcd.jetcd.auth.Permission;
import io.etcd.jetcd.op.*;
import io.etcd.jetcd.options.*;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.*;

public class JetcdProgram {
    interface TestBody {
        void run() throws Exception;
    }

    static String url;
    static Client client;
    static KV kv;
    static int passed, failed;

    // Later tests see the data of earlier ones.
    public static void main(String[] arguments) {
        url = arguments[0];
        client = Client.builder().endpoints(url).build();
        kv = client.getKVClient();
        for (TestBody test : List.<TestBody>of(
                JetcdProgram::keys, JetcdProgram::transactions, () -> watches(client), JetcdProgram::leases, JetcdProgram::locks,
                JetcdProgram::elections, JetcdProgram::maintenance, JetcdProgram::usersAndRoles, JetcdProgram::permissions,
                JetcdProgram::revocation)) {
            try {
                test.run();
                passed++;
            } catch (Exception | AssertionError error) {
                error.printStackTrace();
                failed++;
            }
        }
        System.out.printf("%d passed; %d failed%n", passed, failed);
        System.exit(failed == 0 ? 0 : 1);
    }

    static ByteSequence bytes(String text) {
        return ByteSequence.from(text, StandardCharsets.UTF_8);
    }

    static <T> T await(Future<T> call) throws Exception {
        return call.get(30, TimeUnit.SECONDS);
    }

    static void equal(Object got, Object want) {
        if (!want.equals(got)) throw new AssertionError("want " + want + ", got " + got);
    }

    static void refused(CompletableFuture<?> call, String reason) throws Exception {
        String got = await(call.handle((reply, error) -> String.valueOf(error)));
        if (!got.contains(reason)) throw new AssertionError("want the error " + reason + ", got " + got);
    }

    static Client login(String user, String password) {
        return Client.builder().endpoints(url).user(bytes(user)).password(bytes(password)).build();
    }

    static long lease() throws Exception {
        return await(client.getLeaseClient().grant(600)).getID();
    }

    static List<String> values(Client reader, String prefix) throws Exception {
        var reply = await(reader.getKVClient().get(bytes(prefix), GetOption.builder().isPrefix(true).build()));
        return reply.getKvs().stream().map(pair -> pair.getValue().toString()).toList();
    }

    static void keys() throws Exception {
        long first = await(kv.put(bytes("keys/b"), bytes("1"))).getHeader().getRevision();
        await(kv.put(bytes("keys/a"), bytes("2")));
        equal(values(client, "keys/"), List.of("2", "1"));
        equal(await(kv.delete(bytes("keys/b"))).getDeleted(), 1L);
        var past = GetOption.builder().withRevision(first).build();
        equal(await(kv.get(bytes("keys/b"), past)).getCount(), 1L);
        await(kv.compact(first + 1));
        refused(kv.get(bytes("keys/b"), past), "compacted");
    }

    static void transactions() throws Exception {
        var key = bytes("once");
        for (boolean first : List.of(true, false)) {
            var reply = await(kv.txn().If(new Cmp(key, Cmp.Op.EQUAL, CmpTarget.version(0)))
                    .Then(Op.put(key, key, PutOption.DEFAULT)).Else(Op.get(key, GetOption.DEFAULT)).commit());
            equal(reply.isSucceeded(), first);
            equal(reply.getGetResponses().isEmpty(), first);
        }
    }

    static void watches(Client user) throws Exception {
        var key = bytes("app/watched");
        var from = WatchOption.builder().withRevision(await(user.getKVClient().put(key, key)).getHeader().getRevision()).build();
        var seen = new LinkedBlockingQueue<String>();
        try (var watcher = user.getWatchClient().watch(key, from, reply -> reply.getEvents().forEach(e -> seen.add(e.getEventType().name())))) {
            equal(seen.poll(30, TimeUnit.SECONDS), "PUT");
            await(user.getKVClient().delete(key));
            equal(seen.poll(30, TimeUnit.SECONDS), "DELETE");
        }
    }

    static void leases() throws Exception {
        var leases = client.getLeaseClient();
        long id = lease();
        await(kv.put(bytes("leased"), bytes("1"), PutOption.builder().withLeaseId(id).build()));
        equal(await(leases.keepAliveOnce(id)).getTTL(), 600L);
        equal(await(leases.timeToLive(id, LeaseOption.builder().withAttachedKeys().build())).getKeys(), List.of(bytes("leased")));
        await(leases.revoke(id));
        equal(values(client, "leased"), List.of());
    }

    static void locks() throws Exception {
        var locks = client.getLockClient();
        var held = await(locks.lock(bytes("lock"), lease()));
        long second = lease();
        var waiting = locks.lock(bytes("lock"), second);
        while (values(client, "lock/").size() < 2 && !waiting.isDone()) Thread.yield();
        equal(waiting.isDone(), false);
        await(locks.unlock(held.getKey()));
        equal(await(waiting).getKey(), bytes("lock/" + Long.toHexString(second)));
        refused(locks.lock(bytes("lock"), 7), "requested lease not found");
    }

    static void elections() throws Exception {
        var elections = client.getElectionClient();
        var seat = bytes("seat");
        refused(elections.leader(seat), "NoLeaderException");
        var first = await(elections.campaign(seat, lease(), bytes("first"))).getLeader();
        var second = elections.campaign(seat, lease(), bytes("second"));
        await(elections.proclaim(first, bytes("still")));
        equal(await(elections.leader(seat)).getKv().getValue(), bytes("still"));
        await(elections.resign(first));
        await(second);
        equal(await(elections.leader(seat)).getKv().getValue(), bytes("second"));
        refused(elections.proclaim(first, bytes("late")), "NotLeaderException");
    }

    static void maintenance() throws Exception {
        var maintenance = client.getMaintenanceClient();
        long member = await(client.getClusterClient().listMember()).getMembers().get(0).getId();
        await(maintenance.moveLeader(member));
        equal(await(maintenance.statusMember(url)).getLeader(), member);
        equal(await(maintenance.listAlarms()).getAlarms(), List.of());
    }

    static void usersAndRoles() throws Exception {
        var auth = client.getAuthClient();
        for (var name : List.of(bytes("root"), bytes("ann"))) {
            await(auth.userAdd(name, bytes("secret")));
            await(auth.roleAdd(name));
            await(auth.userGrantRole(name, name));
        }
        await(auth.roleGrantPermission(bytes("ann"), bytes("app/"), bytes("app0"), Permission.Type.READWRITE));
        equal(await(auth.userList()).getUsers(), List.of("ann", "root"));
        equal(await(auth.userGet(bytes("ann"))).getRoles(), List.of("ann"));
        equal(await(auth.roleGet(bytes("ann"))).getPermissions().get(0).getRangeEnd(), bytes("app0"));
        refused(auth.roleAdd(bytes("ann")), "role name already exists");
    }

    static void permissions() throws Exception {
        await(client.getAuthClient().authEnable());
        refused(kv.get(bytes("app/a")), "user name is empty");
        refused(login("ann", "wrong").getKVClient().get(bytes("app/a")), "UNAUTHENTICATED");
        var ann = login("ann", "secret");
        watches(ann);
        refused(ann.getKVClient().get(bytes("once")), "permission denied");
        refused(ann.getLockClient().lock(bytes("other"), 0), "permission denied");
        refused(ann.getAuthClient().userList(), "permission denied");
    }

    static void revocation() throws Exception {
        var root = login("root", "secret").getAuthClient();
        var ann = login("ann", "secret");
        await(ann.getKVClient().put(bytes("app/a"), bytes("1")));
        await(root.userChangePassword(bytes("ann"), bytes("secret"))); // drops the token, so the library logs in again
        equal(values(ann, "app/"), List.of("1"));
        await(root.userRevokeRole(bytes("ann"), bytes("ann")));
        refused(ann.getKVClient().get(bytes("app/a")), "permission denied");
        await(root.authDisable());
        equal(values(client, "app/"), List.of("1"));
    }
}
