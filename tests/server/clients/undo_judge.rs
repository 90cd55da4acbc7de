//! Seeded accidents among labelled actors: the undos that `history` prints take back the whole mistake, and nothing else.
//!
//! The test knows who made each write, and the store does not. All actors write without a pause. So no other actor takes
//! the mistake's action with its tool in its place: nothing could tell the two apart.

use std::collections::{BTreeMap, BTreeSet};

use etcd_client::{Client, GetOptions, PutOptions, Txn, TxnOp};
use kit::Rng;
use kit::support::program::{Run, sternpost};
use kit::support::server::Server;
use serde_json::{Value, json};

use super::connected;

const FIELDS: [&str; 2] = ["image", "size"];
const APPLY: &str = "kubectl-client-side-apply";
const GITOPS: &str = "kustomize-controller";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Actor {
    Founder,
    Mistake,
    Colleague,
    SteadyWriter,
    LeaseHolder,
    GitOps,
    OtherCluster,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Create,
    Edit,
    Delete,
}

/// A key and a field of its `spec`. A plain key has one field without a name.
type Cell = (String, &'static str);

/// A store, and the truth about its writes. Every value names its author, and is unique.
struct Accident {
    server: Server,
    client: Client,
    rng: Rng,
    /// With the tool that wrote each.
    cells: BTreeMap<Cell, (String, &'static str)>,
    /// What the mistake replaced, where nobody has written since.
    owed: BTreeMap<Cell, Option<String>>,
    has_conflict: bool,
    /// The revisions and keys of the mistake.
    mistake: Vec<(i64, String)>,
    revision: i64,
    log: String,
}

/// Each three seeds in a row make every kind of mistake.
fn seeds() -> std::ops::Range<u64> {
    let count = kit::size(9, 90, 600);
    let first = kit::seed() * count;
    first..first + count
}

fn is_object(key: &str) -> bool {
    key.starts_with("/registry/") || key.starts_with("/tenant/")
}

fn fields_of(key: &str) -> &'static [&'static str] {
    if is_object(key) { &FIELDS } else { &[""] }
}

impl Accident {
    async fn new(seed: u64) -> Accident {
        let (server, client) = connected().await;
        Accident {
            server,
            client,
            rng: Rng::new(seed),
            cells: BTreeMap::new(),
            owed: BTreeMap::new(),
            has_conflict: false,
            mistake: Vec::new(),
            revision: 1,
            log: format!("seed {seed}\n"),
        }
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.below(choices.len())].clone()
    }

    fn keys(&self, prefix: &str) -> Vec<String> {
        let keys = self.cells.keys().map(|(key, _)| key.clone()).filter(|key| key.starts_with(prefix));
        BTreeSet::from_iter(keys).into_iter().collect()
    }

    fn stored(&self, key: &str) -> String {
        let cell = |field| &self.cells[&(key.to_owned(), field)];
        if !is_object(key) {
            return cell("").0.clone();
        }

        let mut owned = BTreeMap::<_, BTreeMap<_, Value>>::new();
        for field in FIELDS {
            owned.entry(cell(field).1).or_default().insert(format!("f:{field}"), json!({}));
        }
        let managers = owned.iter().map(|(tool, fields)| {
            json!({"manager": tool, "operation": "Update", "apiVersion": "v1", "fieldsV1": {"f:spec": fields}})
        });
        let name = key.rsplit('/').next();
        let metadata = json!({"name": name, "uid": key, "managedFields": Value::from_iter(managers)});
        let spec = BTreeMap::from(FIELDS.map(|field| (field, &cell(field).0)));
        json!({"apiVersion": "v1", "kind": "K", "metadata": metadata, "spec": spec}).to_string()
    }

    /// Writes some keys in one revision.
    async fn write(&mut self, actor: Actor, tool: &'static str, action: Action, keys: &[String]) {
        self.revision += 1;
        self.log += &format!("{} {actor:?} {tool} {action:?} {keys:?}\n", self.revision);
        let lease =
            if actor == Actor::LeaseHolder { self.client.lease_grant(600, None).await.unwrap().id() } else { 0 };

        let mut operations = Vec::new();
        for key in keys {
            let fields = if action == Action::Edit { vec![self.pick(fields_of(key))] } else { fields_of(key).to_vec() };
            for field in fields {
                let cell = (key.clone(), field);
                let replaced = match action {
                    Action::Delete => self.cells.remove(&cell),
                    _ => self.cells.insert(cell.clone(), (format!("{actor:?}-{}", self.revision), tool)),
                };
                self.record(actor, action, cell, replaced.map(|(value, _)| value));
            }
            operations.push(match action {
                Action::Delete => TxnOp::delete(key.as_str(), None),
                _ => TxnOp::put(key.as_str(), self.stored(key), Some(PutOptions::new().with_lease(lease))),
            });
        }
        let written = self.client.txn(Txn::new().and_then(operations)).await.unwrap();
        assert_eq!(written.header().unwrap().revision(), self.revision, "{}", self.log);
    }

    fn record(&mut self, actor: Actor, action: Action, cell: Cell, replaced: Option<String>) {
        if actor == Actor::Mistake {
            self.mistake.push((self.revision, cell.0.clone()));
            self.owed.insert(cell, replaced);
            return;
        }

        // Only an edit of another field leaves the mistake's edit free to go back.
        let before = self.owed.len();
        self.owed.retain(|own, old| own.0 != cell.0 || (action == Action::Edit && own.1 != cell.1 && old.is_some()));
        self.has_conflict |= self.owed.len() < before;
    }

    /// Takes an action on some key with this prefix, if there is one. A creation may take a deleted name.
    async fn act(&mut self, actor: Actor, tool: &'static str, action: Action, prefix: &str) {
        let living = self.keys(prefix);
        let mut keys = living.clone();
        if action == Action::Create {
            keys = Vec::from_iter(self.mistake.iter().map(|(_, key)| key.clone()));
            keys.retain(|key| key.starts_with(prefix) && !living.contains(key) && actor != Actor::Mistake);
            keys.push(format!("{prefix}new{}", self.revision));
        } else if actor == Actor::Mistake {
            keys.retain(|key| self.mistake.iter().all(|(_, own)| own != key));
        }
        if !keys.is_empty() {
            let key = self.pick(&keys);
            self.write(actor, tool, action, &[key]).await;
        }
    }

    async fn found(&mut self, tool: &'static str, prefix: &str, names: &str) {
        for name in names.split(' ') {
            self.write(Actor::Founder, tool, Action::Create, &[format!("{prefix}{name}")]).await;
        }
    }

    async fn read(&mut self) -> BTreeMap<Cell, String> {
        let all = self.client.get("/", Some(GetOptions::new().with_prefix())).await.unwrap();
        let mut cells = BTreeMap::new();
        for found in all.kvs() {
            let [key, value] = [found.key_str().unwrap(), found.value_str().unwrap()];
            let object: Value = serde_json::from_str(value).unwrap_or_default();
            for field in fields_of(key) {
                cells.insert((key.to_owned(), *field), object["spec"][field].as_str().unwrap_or(value).to_owned());
            }
        }
        cells
    }

    /// The printed commands that name a revision of the mistake, newest first.
    fn commands(&mut self, choice: &str) -> Vec<String> {
        let told = self.server.run(&format!("history {choice}")).unwrap();
        self.log += &format!("history {choice}\n{told}");
        let has_mistake = |words: &&str| {
            let mut ranges = words.split(' ').next().unwrap().split(',').map(|range| range.split_once("..").unwrap());
            ranges.any(|(first, last)| {
                let range = first.parse::<i64>().unwrap()..=last.parse().unwrap();
                self.mistake.iter().any(|(revision, _)| range.contains(revision))
            })
        };
        let commands = told.lines().rev().filter_map(|line| line.strip_prefix("  sternpost undo "));
        commands.filter(has_mistake).map(str::to_owned).collect()
    }

    async fn judge(mut self, commands: &[String]) {
        let mut has_failed = false;
        let mut state = self.read().await;
        for words in commands {
            let ended = sternpost(&format!("undo {words} --yes --no-wait")).run();
            self.log += &format!("undo {words}: {}\n{}{}", ended.status, ended.stdout, ended.stderr);
            has_failed |= !ended.status.success();

            let before = std::mem::replace(&mut state, self.read().await);
            let changed =
                Vec::from_iter(before.keys().chain(state.keys()).filter(|cell| before.get(cell) != state.get(cell)));
            // A range may pass over the mistake's revisions, in other keys.
            if changed.iter().any(|cell| self.mistake.iter().any(|(_, key)| *key == cell.0)) {
                let harmed = changed.iter().find(|cell| self.owed.get(cell) != Some(&state.get(cell).cloned()));
                assert!(harmed.is_none(), "{}the undo has changed another actor's {harmed:?}", self.log);
            }
        }

        // An object that keeps its change may need what was created with it.
        let may_stay = |old: &Option<String>| old.is_none() && self.has_conflict && has_failed;
        let missed = self.owed.iter().find(|(cell, old)| state.get(cell) != old.as_ref() && !may_stay(old));
        assert!(missed.is_none(), "{}no command has undone {missed:?}", self.log);
    }

    async fn plain_bystanders(&mut self, mistake: Action, writes: usize) {
        for _ in 0..writes {
            let action = self.pick(&[Action::Create, Action::Edit, Action::Delete]);
            match self.rng.below(6) {
                0 | 1 if action != mistake => self.act(Actor::Colleague, "", action, "/cfg/k").await,
                0..=2 => self.act(Actor::Colleague, "", action, "/team/").await,
                3 => self.act(Actor::SteadyWriter, "", Action::Create, "/orders/").await,
                4 => self.act(Actor::SteadyWriter, "", Action::Edit, "/cfg/heartbeat").await,
                _ => self.act(Actor::LeaseHolder, "", Action::Edit, "/cfg/leader").await,
            }
        }
    }

    /// `mistake` is the tool and the action that nobody else uses in the namespace `shop` of the cluster `own`.
    async fn cluster_bystanders(&mut self, [own, other]: [&str; 2], mistake: (&'static str, Action), writes: usize) {
        let (tool, mistaken) = mistake;
        for _ in 0..writes {
            let action = self.pick(&[Action::Create, Action::Edit, Action::Delete]);
            let (actor, tool, action, prefix) = match self.rng.below(8) {
                0 | 1 if (action, mistaken) != (Action::Delete, Action::Delete) => {
                    (Actor::Colleague, "kubectl-edit", action, format!("{own}/configmaps/shop/k"))
                }
                0..=2 => (Actor::Colleague, tool, mistaken, format!("{own}/configmaps/blog/")),
                3 => (Actor::Colleague, tool, action, format!("{own}/clusterrolebindings/")),
                4 if tool != GITOPS => (Actor::GitOps, GITOPS, action, format!("{own}/configmaps/shop/synced")),
                4 | 5 => (Actor::SteadyWriter, "agent", Action::Edit, format!("{own}/configmaps/shop/status")),
                6 => (Actor::LeaseHolder, "", Action::Edit, "/service/leader".to_owned()),
                _ => (Actor::OtherCluster, tool, mistaken, format!("{other}/configmaps/shop/k")),
            };
            self.act(actor, tool, action, &prefix).await;
        }
    }
}

#[tokio::test]
async fn the_printed_undos_of_plain_keys_take_back_the_mistake_and_no_other_write() {
    for seed in seeds() {
        let mut accident = Accident::new(seed).await;
        accident.found("", "/cfg/", "k0 k1 k2 k3 k4 k5 k6 k7 heartbeat").await;
        accident.found("", "/team/", "a b c").await;
        accident.write(Actor::LeaseHolder, "", Action::Create, &["/cfg/leader".to_owned()]).await;
        let since = accident.revision;

        let action = [Action::Delete, Action::Edit, Action::Create][seed as usize % 3];
        accident.plain_bystanders(action, 5).await;
        if action != Action::Create && accident.rng.below(2) == 0 {
            accident.write(Actor::Mistake, "", action, &accident.keys("/cfg/k")).await;
        } else {
            for _ in 0..4 {
                accident.act(Actor::Mistake, "", action, "/cfg/k").await;
                let writes = accident.rng.below(2);
                accident.plain_bystanders(action, writes).await;
            }
        }
        accident.plain_bystanders(action, 5).await;
        for _ in 0..60 {
            accident.act(Actor::SteadyWriter, "", Action::Edit, "/cfg/heartbeat").await;
        }

        let choice = accident
            .pick(&["--prefix /", "--prefix /cfg/", "--prefix / --limit 30", &format!("--since {since}")])
            .to_owned();
        let commands = accident.commands(&choice);
        accident.plain_bystanders(action, 3).await;
        accident.judge(&commands).await;
    }
}

#[tokio::test]
async fn the_printed_undos_of_objects_take_back_the_mistake_and_no_other_write() {
    for seed in seeds() {
        let mut accident = Accident::new(seed).await;
        let clusters = accident.pick(&[["/registry", "/tenant"], ["/tenant", "/registry"]]);
        for cluster in clusters {
            accident.found("kubectl-create", &format!("{cluster}/namespaces/"), "kube-system shop blog").await;
            accident
                .found("kubectl-create", &format!("{cluster}/configmaps/"), "shop/k0 shop/k1 shop/k2 shop/k3 shop/k4")
                .await;
        }
        let [own, _] = clusters;
        accident.found("kubectl-create", own, "/configmaps/blog/a /configmaps/blog/b /clusterrolebindings/admin").await;
        accident.found(GITOPS, own, "/configmaps/shop/synced").await;
        accident.found("agent", own, "/configmaps/shop/status").await;
        accident.write(Actor::LeaseHolder, "", Action::Create, &["/service/leader".to_owned()]).await;
        let since = accident.revision;

        let mistake = [(APPLY, Action::Edit), (APPLY, Action::Delete), (GITOPS, Action::Edit)][seed as usize % 3];
        let (tool, action) = mistake;
        accident.cluster_bystanders(clusters, mistake, 6).await;
        if tool == GITOPS {
            let synced = format!("{own}/configmaps/shop/synced");
            for actor in [[Actor::GitOps; 12].as_slice(), &[Actor::Mistake]].concat() {
                accident.act(actor, tool, action, &synced).await;
            }
        } else {
            for action in [action, if action == Action::Edit { Action::Create } else { action }, action] {
                accident.act(Actor::Mistake, tool, action, &format!("{own}/configmaps/shop/k")).await;
                let writes = accident.rng.below(3);
                accident.cluster_bystanders(clusters, mistake, writes).await;
            }
        }
        accident.cluster_bystanders(clusters, mistake, 6).await;
        for _ in 0..40 {
            accident.act(Actor::SteadyWriter, "agent", Action::Edit, &format!("{own}/configmaps/shop/status")).await;
        }

        let choice = accident.pick(&[
            format!("-n shop --etcd-prefix {own}"),
            format!("-n shop --limit 30 --etcd-prefix {own}"),
            format!("--since {since} --etcd-prefix {own}"),
            format!("--prefix {own}/configmaps/"),
            format!("--since {since}"),
        ]);
        let commands = accident.commands(&choice);
        accident.cluster_bystanders(clusters, mistake, 3).await;
        accident.judge(&commands).await;
    }
}
