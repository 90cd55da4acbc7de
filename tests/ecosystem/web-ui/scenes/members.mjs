// The overview of a cluster while its members fail.
import assert from "node:assert/strict";
import {freePort, startMembers, until} from "../servers.mjs";
import {call, lacks, page, picture, scene, sees, server} from "../stage.mjs";

let members;

async function firstOfThree() {
  members = await startMembers(["alpha", "beta", "gamma"]);
  return members[0];
}

const memberRow = pattern => sees("#members tbody tr", pattern);

scene("health follows three members of which one, and then two, are stopped", {begin: firstOfThree}, async () => {
  const [, beta, gamma] = members;
  await server.put("/app/colour", "red");
  await sees("#health.good", "healthy");
  await sees("#members", "survives the loss of 1 voter");
  await memberRow("leader");
  for (const name of ["alpha this page", "beta", "gamma"]) await memberRow(new RegExp(`^${name}up(leader|follower)http://[\\d.:]+20[\\d.]+ [KM]iB\\d+\\.\\d+\\.\\d+`));

  await gamma.stop();
  await sees("#health.warn", "gamma is down");
  await memberRow(/^gammadown \d+ s/);
  await sees("#members", "survives no loss");
  await until("a sync on the chart", async () => {
    await server.put("/app/colour", "blue");
    return /[\d.]+ ms/.test(await page.locator("#sync .figures").innerText());
  });
  await picture("members");

  // A member that hangs keeps its connections open.
  beta.process.kill("SIGSTOP");
  await sees("#health.bad", "quorum lost");
  await page.reload();
  await sees("#problems", /quorum lost.*beta is down.*gamma is down/);
  await sees("#space .figures", "used");
  const {text} = await call({login: {name: "ann", password: "secret"}});
  assert.match(JSON.parse(text).error, /may have lost its quorum/);
  await memberRow(/^alpha.*not serving/);

  beta.process.kill("SIGCONT");
  await gamma.start();
  await sees("#health.good", "healthy");
  await lacks("#problems p");
  await sees("#recent", "colour");

  const unused = `http://127.0.0.1:${await freePort()}`;
  await until("a new learner", () => server.etcd("cluster/member/add", {peerURLs: [unused], isLearner: true}).catch(() => false));
  await sees("#health.warn", "has not started");
});
