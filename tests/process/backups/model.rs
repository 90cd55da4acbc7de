//! Production, an empty store, a clone and a drill on one prefix, with a failing bucket and wrong clocks.
//!
//! Two rules hold after every step:
//! 1. A restore that exits with 0 gives a state that the store of the named timeline really had.
//! 2. No other store shortens what production can restore.

use std::path::PathBuf;

use kit::support::server::Server;
use kit::{Rng, seed, size};

use super::destination::{Contents, Destination, VARIABLES, check_has, clone_volume, copy, put};
use super::mock_bucket::{Fault, MockBucket};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Intruder {
    Empty,
    /// An empty store that started while the bucket could not be listed.
    BlindEmpty,
    Clone,
    Drill,
    /// A restored store with `--restore-if-missing`, which says that it is production.
    Successor,
}

struct Model {
    rng: Rng,
    bucket: MockBucket,
    destination: Destination,
    clock_library: PathBuf,
    production: Server,
    timeline: String,
    /// The revisions of production that the bucket has confirmed, and their values.
    saved: Vec<(i64, String)>,
    /// The value that the last intruder wrote, if it may pass for the successor of a stopped production.
    successor: Option<String>,
}

fn value_of(contents: &Contents) -> String {
    contents.keys.first().map(|(_, value, _)| String::from_utf8_lossy(value).into_owned()).unwrap_or_default()
}

impl Model {
    async fn new() -> Model {
        let bucket = MockBucket::start();
        let destination = Destination::s3(bucket.port);
        let clock_library = destination.clock_library();

        let production = destination.start(&["--backup-keep=0"]).await;
        let timeline = destination.first_timeline();
        Model {
            rng: Rng::new(seed()),
            bucket,
            destination,
            clock_library,
            production,
            timeline,
            saved: Vec::new(),
            successor: None,
        }
    }

    fn disturb_bucket(&mut self) {
        let mut rng = Rng::new(self.rng.number());
        self.bucket.fail(move |method, target| match rng.below(16) {
            0 => Fault::Status(503),
            1 if method == "PUT" => Fault::LostAnswer,
            2 if method == "GET" && target.ends_with(".age") => Fault::Half,
            _ => Fault::None,
        });
    }

    async fn work(&mut self) {
        let value = format!("production {}", self.saved.len());
        let revision = put(&self.production, "state", value.clone()).await;
        let command = *self.rng.pick(&["backup now", "backup now", "backup now --full"]);
        // In a contest, the command fails after its upload.
        let has_uploaded = || self.production.run(command).err().is_none_or(|said| said.contains("two stores wrote"));
        assert!((0..20).any(|_| has_uploaded()), "{}", self.production.log());
        self.saved.push((revision, value));
    }

    /// A server with the prefix of production, a wrong clock, and the urge to prune.
    fn prepare(&mut self, intruder: Intruder, production_runs: bool) -> Server {
        let mut server = self.destination.prepare(&["--backup-keep=1ms"]);
        let shift = *self.rng.pick(&[-86_400, -20, 0, 20, 86_400]);
        let variables = VARIABLES.map(|(name, value)| format!("{name}={value}")).join(" ");
        let library = self.clock_library.display();
        server.limit(Some(format!("export {variables} LD_PRELOAD={library} CLOCK_SHIFT_SECONDS={shift}")));

        match intruder {
            Intruder::Empty => {}
            Intruder::BlindEmpty => {
                self.bucket.fail(|method, _| if method == "GET" { Fault::Status(403) } else { Fault::None })
            }
            Intruder::Drill | Intruder::Successor => {
                self.destination.run("restore", &["--data-dir", server.data().to_str().unwrap()]).unwrap();
                if intruder == Intruder::Successor {
                    server.give(&["--restore-if-missing", "--backup-identity-file", &self.destination.identity]);
                }
            }
            // Without a running production, a clone of the whole volume is production for all that anybody can tell.
            Intruder::Clone if production_runs => clone_volume(&self.production.data(), &server.data()),
            Intruder::Clone => copy(&self.production.data(), &server.data()),
        }
        server
    }

    async fn intrude(&mut self, intruder: Intruder, production_runs: bool) {
        let mut server = self.prepare(intruder, production_runs);
        server.spawn();
        let serves = server.answers_or_ends().await.is_none();
        self.disturb_bucket();
        if serves {
            let value = format!("{intruder:?} {}", self.saved.len());
            put(&server, "state", value.clone()).await;
            (0..3).for_each(|_| drop(server.run("backup now --full")));
            let may_succeed = !production_runs && intruder == Intruder::Successor;
            self.successor = may_succeed.then_some(value);
        }
    }

    /// Returns false if the restore stops, and names production as one of two.
    async fn check_newest_state(&self) -> bool {
        let (mut restored, output) = match self.destination.restore(&[]) {
            Ok(restored) => restored,
            Err(refusal) => {
                ["two stores wrote", "--line", &self.timeline].iter().for_each(|part| check_has(&refusal, part));
                return false;
            }
        };
        restored.start_again().await;
        let value = value_of(&Contents::of(&restored).await);
        let is_of_production = output.contains(&format!("line={}", self.timeline));
        let expected =
            if is_of_production { self.saved.last().map(|(_, value)| value) } else { self.successor.as_ref() };
        assert_eq!(Some(&value), expected, "{output}");
        true
    }

    async fn check_past_of_production(&mut self) {
        for (revision, value) in [&self.saved[0], self.rng.pick(&self.saved)] {
            let restored = self.destination.restored(&["--line", &self.timeline, "--at", &revision.to_string()]).await;
            assert_eq!(value_of(&restored), *value);
        }
    }

    async fn step(&mut self, intruder: Intruder, production_runs: bool) {
        println!("{intruder:?}; production runs: {production_runs}");
        if !production_runs {
            self.production.kill();
        }
        self.intrude(intruder, production_runs).await;
        let is_clear = self.check_newest_state().await;
        assert!(is_clear || self.successor.is_some(), "a store that was refused has stopped the restore");

        let had_successor = self.successor.take().is_some();
        if !production_runs {
            self.production.start_again().await;
        }
        self.work().await;
        if had_successor {
            assert!(!self.check_newest_state().await);
            assert!((0..20).any(|_| self.destination.run("hand-over", &["--line", &self.timeline]).is_ok()));
            self.work().await;
            assert!(self.check_newest_state().await);
        }
        self.check_past_of_production().await;
    }
}

#[tokio::test]
async fn no_other_store_changes_or_shortens_what_production_restores() {
    let mut model = Model::new().await;
    model.disturb_bucket();
    model.work().await;
    let intruders = [Intruder::Empty, Intruder::BlindEmpty, Intruder::Clone, Intruder::Drill, Intruder::Successor];
    for nth in 0..size(5, 16, 100) {
        let intruder = intruders.get(nth).copied().unwrap_or_else(|| *model.rng.pick(&intruders));
        let production_runs = model.rng.chance(50);
        model.step(intruder, production_runs).await;
    }
}
