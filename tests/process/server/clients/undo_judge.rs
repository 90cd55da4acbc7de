//! Seeded accidents among labelled actors: the undos that `history` prints take back the whole mistake, and nothing else.
//!
//! The test knows who made each write, and the store does not. All actors write without a pause. So no other actor takes
//! the mistake's action with its tool in its place: nothing could tell the two apart.
//!
//! The store is a lived-in one, and the user has one prefix wherever the listing allows that.

use std::collections::{BTreeMap, BTreeSet};

use etcd_client::{GetOptions, PutOptions, Txn, TxnOp};
use kit::Rng;
use serde_json::{Value, json};

use super::connected;
use super::lived_in::LivedInStore;

const FIELDS: [&str; 2] = ["image", "size"];
const APPLY: &str = "kubectl-client-side-apply";
const GITOPS: &str = "kustomize-controller";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Actor {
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
/// The values, with the tool that wrote each.
type Cells = BTreeMap<Cell, (String, &'static str)>;

/// A store, and the truth about its writes. Every value names its author, and is unique.
struct Accident {
    store: LivedInStore,
    /// Who runs the commands.
    user: &'static str,
    rng: Rng,
    cells: Cells,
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

fn stored(cells: &Cells, key: &str) -> String {
    let cell = |field| &cells[&(key.to_owned(), field)];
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
    let [name, namespace] = [0, 1].map(|nth| key.rsplit('/').nth(nth));
    let namespace = if key.contains("/configmaps/") { namespace } else { None };
    let metadata =
        json!({"name": name, "namespace": namespace, "uid": key, "managedFields": Value::from_iter(managers)});
    let spec = BTreeMap::from(FIELDS.map(|field| (field, &cell(field).0)));
    json!({"apiVersion": "v1", "kind": "K", "metadata": metadata, "spec": spec}).to_string()
}

fn founded(tool: &'static str, prefix: &str, names: &str) -> Vec<(&'static str, String)> {
    names.split(' ').map(|name| (tool, format!("{prefix}{name}"))).collect()
}

impl Accident {
    /// `founded` has the keys that are older than the history, each with its tool.
    async fn new(seed: u64, own_prefix: &str, founded: &[(&'static str, String)]) -> Accident {
        let mut cells = BTreeMap::new();
        let (server, mut client) = connected().await;
        for (tool, key) in founded {
            cells.extend(fields_of(key).iter().map(|field| ((key.clone(), *field), (format!("Founder-{key}"), *tool))));
            client.put(key.as_str(), stored(&cells, key), None).await.unwrap();
        }

        let flags = if is_object(own_prefix) { &[] } else { ["--history-retention=24h"].as_slice() };
        let mut store = LivedInStore::after((server, client), own_prefix, flags).await;
        Accident {
            revision: store.live_on().await,
            store,
            user: "root",
            rng: Rng::new(seed),
            cells,
            owed: BTreeMap::new(),
            has_conflict: false,
            mistake: Vec::new(),
            log: format!("seed {seed}\n"),
        }
    }

    /// Also returns the user's cluster, and another.
    async fn among_clusters(seed: u64) -> (Accident, [&'static str; 2]) {
        let clusters = if seed.is_multiple_of(2) { ["/registry", "/tenant"] } else { ["/tenant", "/registry"] };
        let [own, _] = clusters;
        let mut keys = [
            founded("kubectl-create", own, "/configmaps/blog/a /configmaps/blog/b /clusterrolebindings/admin"),
            founded(GITOPS, own, "/configmaps/shop/synced"),
            founded("agent", own, "/configmaps/shop/status"),
        ]
        .concat();
        for cluster in clusters {
            keys.extend(founded("kubectl-create", &format!("{cluster}/namespaces/"), "kube-system shop blog"));
            keys.extend(founded("kubectl-create", &format!("{cluster}/configmaps/shop/"), "k0 k1 k2 k3 k4"));
        }
        (Accident::new(seed, &format!("{own}/"), &keys).await, clusters)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.below(choices.len())].clone()
    }

    fn keys(&self, prefix: &str) -> Vec<String> {
        let keys = self.cells.keys().map(|(key, _)| key.clone()).filter(|key| key.starts_with(prefix));
        BTreeSet::from_iter(keys).into_iter().collect()
    }

    /// Writes some keys in one revision.
    async fn write(&mut self, actor: Actor, tool: &'static str, action: Action, keys: &[String]) {
        self.revision += 1;
        self.log += &format!("{} {actor:?} {tool} {action:?} {keys:?}\n", self.revision);
        let lease =
            if actor == Actor::LeaseHolder { self.store.client.lease_grant(600, None).await.unwrap().id() } else { 0 };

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
                _ => TxnOp::put(key.as_str(), stored(&self.cells, key), Some(PutOptions::new().with_lease(lease))),
            });
        }
        let written = self.store.client.txn(Txn::new().and_then(operations)).await.unwrap();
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

    async fn read(&mut self) -> BTreeMap<Cell, String> {
        let all = self.store.client.get("/", Some(GetOptions::new().with_prefix())).await.unwrap();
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
    async fn commands(&mut self, (user, choice): (&'static str, String)) -> Vec<String> {
        self.revision = self.store.live_on().await;
        self.user = user;
        let told = self.store.run_as(user, &format!("history {choice}")).printed();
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
            let ended = self.store.run_as(self.user, &format!("undo {words} --yes --no-wait"));
            self.log += &format!("undo {words}: {}\n{}{}", ended.status, ended.stdout, ended.stderr);

            let before = std::mem::replace(&mut state, self.read().await);
            let changed =
                Vec::from_iter(before.keys().chain(state.keys()).filter(|cell| before.get(cell) != state.get(cell)));
            // A range may pass over the mistake's revisions, in other keys.
            if changed.iter().any(|cell| self.mistake.iter().any(|(_, key)| *key == cell.0)) {
                let harmed = changed.iter().find(|cell| self.owed.get(cell) != Some(&state.get(cell).cloned()));
                assert!(harmed.is_none(), "{}the undo has changed another actor's {harmed:?}", self.log);
                has_failed |= !ended.status.success();
            } else {
                has_failed |= !ended.status.success() && self.has_conflict;
            }
        }

        assert!(self.has_conflict || !has_failed, "{}a complete undo has failed", self.log);
        // An object that keeps its change may need what was created with it.
        let may_stay = |old: &Option<String>| old.is_none() && self.has_conflict && has_failed;
        let missed = self.owed.iter().find(|(cell, old)| state.get(cell) != old.as_ref() && !may_stay(old));
        assert!(missed.is_none(), "{}no command has undone {missed:?}", self.log);
    }

    async fn plain_bystanders(&mut self, mistake: Action, writes: usize) {
        for _ in 0..writes {
            let action = self.pick(&[Action::Create, Action::Edit, Action::Delete]);
            match self.rng.below(6) {
                0 | 1 if action != mistake => self.act(Actor::Colleague, "", action, "/app/cfg/k").await,
                0..=2 => self.act(Actor::Colleague, "", action, "/app/team/").await,
                3 => self.act(Actor::SteadyWriter, "", Action::Create, "/app/orders/").await,
                4 => self.act(Actor::SteadyWriter, "", Action::Edit, "/app/cfg/heartbeat").await,
                _ => self.act(Actor::LeaseHolder, "", Action::Edit, "/app/cfg/leader").await,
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
        let keys = [founded("", "/app/cfg/", "k0 k1 k2 k3 k4 k5 k6 k7 heartbeat"), founded("", "/app/team/", "a b c")];
        let mut accident = Accident::new(seed, "/app/", &keys.concat()).await;
        accident.write(Actor::LeaseHolder, "", Action::Create, &["/app/cfg/leader".to_owned()]).await;
        let since = accident.revision;

        let action = [Action::Delete, Action::Edit, Action::Create][seed as usize % 3];
        accident.plain_bystanders(action, 5).await;
        if action != Action::Create && accident.rng.below(2) == 0 {
            accident.write(Actor::Mistake, "", action, &accident.keys("/app/cfg/k")).await;
        } else {
            for _ in 0..4 {
                accident.act(Actor::Mistake, "", action, "/app/cfg/k").await;
                let writes = accident.rng.below(2);
                accident.plain_bystanders(action, writes).await;
            }
        }
        accident.plain_bystanders(action, 5).await;
        for _ in 0..60 {
            accident.act(Actor::SteadyWriter, "", Action::Edit, "/app/cfg/heartbeat").await;
        }

        let choice = accident.pick(&[
            ("ann", "--prefix /app/".to_owned()),
            ("ann", "--prefix /app/cfg/".to_owned()),
            ("ann", "--prefix /app/ --limit 30".to_owned()),
            ("root", format!("--since {since}")),
        ]);
        let commands = accident.commands(choice).await;
        accident.plain_bystanders(action, 3).await;
        accident.judge(&commands).await;
    }
}

#[tokio::test]
async fn the_printed_undos_of_objects_take_back_the_mistake_and_no_other_write() {
    for seed in seeds() {
        let (mut accident, clusters) = Accident::among_clusters(seed).await;
        let [own, _] = clusters;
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
            ("ann", format!("-n shop --etcd-prefix {own}")),
            ("ann", format!("-n shop --limit 30 --etcd-prefix {own}")),
            ("ann", format!("--since {since} --etcd-prefix {own}")),
            ("ann", format!("--prefix {own}/configmaps/")),
            ("root", format!("--since {since}")),
        ]);
        let commands = accident.commands(choice).await;
        accident.cluster_bystanders(clusters, mistake, 3).await;
        accident.judge(&commands).await;
    }
}

#[tokio::test]
async fn each_selector_takes_back_the_deletion_of_a_namespace_and_no_other_write() {
    for seed in seeds().take(kit::size(3, 30, 200)) {
        let (mut accident, clusters) = Accident::among_clusters(seed).await;
        let [own, _] = clusters;
        let mistake = (APPLY, Action::Delete);
        accident.cluster_bystanders(clusters, mistake, 6).await;

        let namespace = format!("{own}/namespaces/shop");
        let marked = stored(&accident.cells, &namespace).replace(r#""uid""#, r#""deletionTimestamp":"then","uid""#);
        accident.store.client.put(namespace.as_str(), marked, None).await.unwrap();
        accident.revision += 1;
        let began = accident.revision;
        for key in accident.keys(&format!("{own}/configmaps/shop/")).into_iter().chain([namespace]) {
            accident.write(Actor::Mistake, "", Action::Delete, &[key]).await;
            let action = accident.pick(&[Action::Create, Action::Edit, Action::Delete]);
            accident.act(Actor::Colleague, APPLY, action, &format!("{own}/configmaps/blog/")).await;
        }

        let printed = accident.commands(("ann", format!("-n shop --etcd-prefix {own}"))).await;
        let typed = |words: String| vec![format!("{words} --etcd-prefix {own}")];
        let selectors =
            [printed, typed("ns/shop".to_owned()), typed(format!("--deleted --since {} -n shop", began - 1))];
        accident.judge(&selectors[seed as usize % 3]).await;
    }
}
