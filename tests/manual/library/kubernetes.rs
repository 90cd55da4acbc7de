//! `sternpost::testing::Kubernetes`. `tests/ecosystem/kubernetes/run library` gets the programs for the ignored tests.

use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use sternpost::testing::{Kubernetes, KubernetesError, block_on};

const URL_MARK: &str = "apiserver at ";

fn await_refusal(url: &str) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while TcpStream::connect(url.trim_start_matches("https://")).is_ok() {
        assert!(Instant::now() < deadline, "{url} still listens");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_missing_program_says_how_to_get_it() {
    let refusal = block_on(Kubernetes::builder().program("/no/kube-apiserver").start()).unwrap_err();
    assert!(matches!(&refusal, KubernetesError::MissingProgram(why) if why.contains("setup-envtest")), "{refusal}");
}

#[test]
fn a_program_that_ends_shows_its_log() {
    let refusal = block_on(Kubernetes::builder().program("/bin/ls").start()).unwrap_err().to_string();
    assert!(refusal.starts_with("kube-apiserver has ended") && refusal.contains("--bind-address"), "{refusal}");
}

#[test]
#[ignore = "needs a kube-apiserver"]
fn a_drop_leaves_no_process_and_no_file() {
    let kubernetes = block_on(Kubernetes::start()).unwrap();
    assert!(kubernetes.keyspace().unwrap().get("/registry/namespaces/default").unwrap().is_some());
    let (url, kubeconfig) = (kubernetes.url(), kubernetes.kubeconfig().to_owned());

    drop(kubernetes);
    await_refusal(&url);
    assert!(!kubeconfig.exists());
}

#[test]
#[ignore = "needs a kube-apiserver"]
fn a_privileged_pod_is_admitted() {
    let kubernetes = block_on(Kubernetes::start()).unwrap();
    let mut kubectl = kubernetes.kubectl().unwrap();
    let output = kubectl.args(["run", "driver", "--image=driver", "--privileged"]).output().unwrap();

    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(kubernetes.keyspace().unwrap().get("/registry/pods/default/driver").unwrap().is_some());
}

#[test]
#[ignore = "needs a kube-apiserver"]
fn a_killed_test_leaves_no_process() {
    if std::env::var_os("IS_KILLED").is_some() {
        let kubernetes = block_on(Kubernetes::start()).unwrap();
        println!("{URL_MARK}{}", kubernetes.url());
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL).unwrap();
    }

    let leftovers = tempfile::tempdir().unwrap();
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["a_killed_test_leaves_no_process", "--ignored", "--nocapture"]);
    let output = test.env("IS_KILLED", "1").env("TMPDIR", leftovers.path()).output().unwrap();

    let printed = String::from_utf8(output.stdout).unwrap();
    await_refusal(printed.split_once(URL_MARK).expect("it has started").1.trim());
}
