// Uses the Node library etcd3 against the empty server at the URL of the first argument.
const { deepStrictEqual: equal, ok, rejects } = require('node:assert');
const { once } = require('node:events');
const etcd3 = require('etcd3');

const hosts = process.argv[2];
ok(hosts, 'usage: program.js URL');
const client = new etcd3.Etcd3({ hosts });
const login = (username, password) => new etcd3.Etcd3({ hosts, auth: { username, password } });

// Later tests see the data of earlier ones.
const tests = {
  async keys() {
    const space = client.namespace('keys/');
    await space.put('a').value('2');
    await space.put('b').value('1');
    equal(await client.getAll().prefix('keys/').strings(), { 'keys/a': '2', 'keys/b': '1' });
    equal(await space.getAll().sort('Key', 'Descend').keys(), ['b', 'a']);
    equal(String((await space.put('a').value('3').getPrevious()).value), '2');
    equal((await space.delete().all()).deleted, '2');
    equal(await space.get('a'), null);
  },

  async transactions() {
    const create = () => client.if('count', 'Create', '==', 0).then(client.put('count').value(0)).commit();
    equal([(await create()).succeeded, (await create()).succeeded], [true, false]);
    const increment = () => client.stm({ retries: 20 }).transact(async (tx) => tx.put('count').value((await tx.get('count').number()) + 1));
    await Promise.all(Array.from({ length: 5 }, increment));
    equal(await client.get('count').number(), 5);
  },

  async watches() {
    const watcher = await client.watch().prefix('watched/').withPreviousKV().create();
    const [[put]] = await Promise.all([once(watcher, 'put'), client.put('watched/a').value('1')]);
    const [[, previous]] = await Promise.all([once(watcher, 'delete'), client.delete().key('watched/a')]);
    equal([String(put.value), previous.mod_revision], ['1', put.mod_revision]);
    await watcher.cancel();
  },

  async leases() {
    const lease = client.lease(600, { autoKeepAlive: false });
    await lease.put('leased').value('1');
    equal((await lease.keepaliveOnce()).TTL, '600');
    await lease.revoke();
    equal(await client.get('leased'), null);
    await rejects(client.put('leased').value('1').lease('7').exec(), etcd3.EtcdLeaseInvalidError);
  },

  async locks() {
    await client.lock('lock').do(() => rejects(client.lock('lock').acquire(), etcd3.EtcdLockFailedError));
    equal(await client.lock('lock').do(() => 'free'), 'free');
  },

  async elections() {
    const election = client.election('seat');
    const leader = async () => {
      const observer = await election.observe();
      const name = observer.leader();
      await observer.cancel();
      return name;
    };
    const first = await election.campaign('first').wait();
    const second = election.campaign('second');
    equal(await leader(), 'first');
    await Promise.all([second.wait(), first.resign()]);
    equal(await leader(), 'second');
    await second.resign();
  },

  async maintenance() {
    const { members } = await client.cluster.memberList({});
    equal(members.map((member) => member.ID), [(await client.maintenance.status()).leader]);
    ok((await client.maintenance.hash()).hash > 0);
  },

  async usersAndRoles() {
    const role = await client.role('app').create();
    await role.grant({ permission: 'Readwrite', range: client.range({ prefix: 'app/' }) });
    equal((await role.permissions()).map(({ range }) => `${range.start} ${range.end}`), ['app/ app0']);
    await (await client.user('root').create('top')).addRole('root');
    await (await client.user('ann').create('one')).addRole(role);
    equal((await client.getUsers()).map((user) => user.name), ['ann', 'root']);
    await rejects(role.create(), etcd3.EtcdRoleExistsError);
    await rejects(client.user('ann').create('two'), etcd3.EtcdUserExistsError);
    await rejects(client.user('none').delete(), etcd3.EtcdUserNotFoundError);
    await rejects(client.user('root').removeRole(role), etcd3.EtcdRoleNotGrantedError);
  },

  async permissions() {
    await client.auth.authEnable();
    await rejects(client.get('app/a').exec(), /user name is empty/);
    await rejects(login('ann', 'wrong').get('app/a').exec(), etcd3.EtcdAuthenticationFailedError);
    const ann = login('ann', 'one');
    const watcher = await ann.watch().key('app/a').create();
    await Promise.all([once(watcher, 'put'), ann.put('app/a').value('1')]);
    await watcher.cancel();
    await rejects(ann.get('count').exec(), etcd3.EtcdPermissionDeniedError);
  },

  async revocation() {
    const [root, ann] = [login('root', 'top'), login('ann', 'one')];
    equal(await ann.get('app/a'), '1');
    await root.user('ann').setPassword('one'); // drops the token, so the library logs in again
    equal(await ann.get('app/a'), '1');
    await root.user('ann').removeRole('app');
    await rejects(ann.get('app/a').exec(), etcd3.EtcdPermissionDeniedError);
    await root.auth.authDisable();
    equal(await client.get('app/a'), '1');
  },
};

(async () => {
  let failed = 0;
  for (const [name, test] of Object.entries(tests)) {
    await test().catch((error) => {
      failed++;
      console.log(name, error);
    });
  }
  console.log(`${Object.keys(tests).length - failed} passed; ${failed} failed`);
  process.exit(failed ? 1 : 0);
})();
