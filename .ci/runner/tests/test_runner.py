"""Runs `.ci/run` on small made-up projects."""

import contextlib
import csv
import os
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

CI = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(CI))

from runner.table import TABLE, parse_table  # noqa: E402
from runner.unlisted import unlisted_kubernetes_checks  # noqa: E402

# Fails the first time that it runs, and counts its runs.
FAILS_ONCE = "echo >>runs; echo said in run $(wc -l <runs); [ $(wc -l <runs) -gt 1 ]"

RUST_TESTS = """
#[test] fn steady() {}
#[test] fn timing_slips() { crate::fail_in_run("timing_slips", 1) }
#[test] fn timing_holds() {}
#[test] #[ignore] fn ignored() {}
#[test] fn aborts() { std::process::abort() }
#[test] fn returns_early() { std::io::Write::write_all(&mut std::io::stderr(), b"SKIPPED early: no root\\n").unwrap() }
fn count(name: &str) -> usize {
    let runs = std::fs::read_to_string(name).unwrap_or_default() + "x";
    std::fs::write(name, &runs).unwrap();
    runs.len()
}
fn fail_in_run(name: &str, run: usize) { assert!(count(name) != run, "bad luck of {name}") }
"""


class Project(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(CI / "runner", self.root / ".ci/runner")
        shutil.copy(CI / "run", self.root / ".ci")
        self.write(".gitignore", "target\n")
        self.git("init", "--quiet")

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def read(self, path):
        return (self.root / path).read_text()

    def git(self, *words):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.org"]
        return subprocess.check_output(["git", *identity, *words], cwd=self.root, text=True).strip()

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message=Change")

    def table(self, *rows):
        self.write(TABLE, "\n".join(rows))
        self.commit()

    def environment(self, **variables):
        inherited = {name: value for name, value in os.environ.items() if "TARGET_DIR" not in name}
        return inherited | {"STERNPOST_TEST_SEED": ""} | variables

    def run_ci(self, *words, code=0, **variables):
        environment = self.environment(**variables)
        done = subprocess.run([self.root / ".ci/run", *words], capture_output=True, text=True, env=environment)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def listed(self, *words):
        return [line.split()[0] for line in self.run_ci("--list", *words).splitlines() if line and line[0] != "="]


class Verdicts(Project):
    def test_a_failure_is_named_at_the_end_and_stops_nothing(self):
        self.table("bad gate 9 - 1 echo error: the cause; exit 3", "good gate 9 - 1 seq 5000")
        end = self.run_ci(code=1).partition("2 entries in")[2]
        self.assertRegex(end, r"bad .* FAILED: exit code 3\n +error: the cause\n")
        self.assertTrue(end.endswith("\n1 passed, 1 failed, 0 skipped\n"), end)
        self.assertEqual(len(self.read("target/ci/good.log").splitlines()), 5000)

    def test_nothing_runs_after_a_first_entry_that_fails(self):
        self.table("build first 9 - 1 false", "next gate 9 - 1 true")
        self.assertIn("1 entries did not run", self.run_ci(code=1))

    def test_an_entry_behind_another_has_a_verdict_too(self):
        self.table("front gate 9 - 1 true", "back gate,behind 9 - 1 false")
        self.assertRegex(self.run_ci(code=1), r"back .* FAILED")

    def test_an_entry_runs_behind_its_whole_paragraph_and_ends_before_the_next(self):
        self.table(
            "one gate 60 - 1 mkfifo pipe",
            "back gate,behind 60 - 1 until [ -p pipe ]; do sleep 0.01; done; cat pipe; chrt -p $$ >policy",
            "two gate 60 - 1 echo >pipe",
            "",
            "later gate 9 - 1 grep SCHED_IDLE policy",
        )
        self.run_ci()

    def test_a_second_try_waits_for_the_other_lane(self):
        self.table(
            "slips gate 9 - 2 [ -e ended ]",
            "next gate 9 - 1 touch go",
            "back gate,behind 60 - 1 until [ -e go ]; do sleep 0.01; done; touch ended",
        )
        self.assertIn("2 entries did not run", self.run_ci("--fail-fast", code=1))
        self.assertRegex(self.run_ci(), r"(?s)its second try follows.*\nnext .*FLAKY slips")

    def test_each_run_keeps_the_cpu_time_of_each_entry_and_its_children(self):
        self.write("burn.py", "import time\nwhile time.process_time() < 0.5: pass")
        self.table("burns gate 60 - 1 python3 burn.py; true", "rests gate 9 - 1 true")
        self.run_ci()
        self.run_ci("rests")

        rows = list(csv.DictReader(self.read("target/ci/times.tsv").splitlines(), delimiter="\t"))
        burnt = [(row["entry"], float(row["cpu_s"]) >= 0.5) for row in rows]
        self.assertEqual(burnt, [("burns", True), ("rests", False), ("rests", False)])

    def test_too_few_tests_are_a_failure(self):
        self.table("few gate 9 3 1 echo 'test result: ok. 2 passed; 0 failed;'")
        self.assertIn("2 tests passed, 3 are the least", self.run_ci(code=1))

    def test_an_entry_ends_at_its_limit_with_all_its_processes(self):
        self.table("hangs gate 1 - 1 sleep 600 & echo $! >pid; wait")
        self.assertIn("out of time", self.run_ci(code=1))
        command_line = Path(f"/proc/{self.read('pid').strip()}/cmdline")
        deadline = time.monotonic() + 30
        while subprocess.run(["grep", "--silent", "--no-messages", "sleep", command_line]).returncode == 0:
            self.assertLess(time.monotonic(), deadline, "the process lives on")

    def test_entries_of_a_background_job_can_be_interrupted(self):
        self.table("signal gate 9 - 1 ! bash -c 'kill -INT $$'")
        job = subprocess.run(["bash", "-c", ".ci/run & wait $!"], cwd=self.root, capture_output=True, text=True)
        self.assertEqual(job.returncode, 0, job.stdout)

    def test_an_entry_that_passes_its_repetition_is_flaky(self):
        self.table(f"slips gate 9 - 2 {FAILS_ONCE}")
        self.assertRegex(self.run_ci(), r"FLAKY slips\n +said in run 1\n")

    def test_an_entry_about_data_runs_once(self):
        self.table(f"data gate 9 - 1 {FAILS_ONCE}")
        self.run_ci(code=1)
        self.assertEqual(self.read("runs"), "\n")

    def test_a_hunt_counts_failures_and_repeats_none(self):
        self.table(f"slips gate 9 - 2 {FAILS_ONCE}")
        self.assertIn("\n1 of 3 failed\n", self.run_ci("hunt", "slips", "3", code=1))


class RustTests(Project):
    def suite(self, tests, runs="gate"):
        self.write("Cargo.toml", '[workspace]\n[package]\nname = "demo"\nedition = "2024"\n')
        self.write("src/lib.rs", RUST_TESTS)
        self.table(f"tests {runs} 120 1 1 cargo test --workspace --lib --no-fail-fast -- --exact {tests}")

    def test_a_test_that_fails_is_named_with_its_message(self):
        self.suite("steady timing_slips")
        self.assertRegex(self.run_ci(code=1), r"demo timing_slips(.*\n)+ +bad luck of timing_slips")

    def test_tests_and_suites_outside_the_lists_are_named(self):
        def unlisted(*rows):
            self.table(*rows)
            command = [sys.executable, "-B", "-m", "runner.unlisted"]
            variables = self.environment(PYTHONPATH=".ci")
            done = subprocess.run(command, cwd=self.root, env=variables, capture_output=True, text=True)
            names = [line.split()[0] for line in done.stdout.splitlines() if "no entry" in line]
            self.assertEqual(done.returncode, 1 if names else 0, done.stderr)
            return names

        self.suite("steady")
        self.write("tests/suite/run", 'exec cargo test --workspace --lib -- --include-ignored "${@:-steady}"\n')
        most = "most full 9 - 1 cargo test --workspace --lib -- --skip timing_"
        slips = "slips extended 9 - 1 cargo test --workspace --lib slips"
        small = "small gate 9 - 1 cargo test --workspace --lib"
        self.assertEqual(unlisted(most, slips, small), ["demo::ignored", "demo::timing_holds", "tests/suite/run"])
        self.assertEqual(unlisted(most, slips, "rest full 9 - 1 tests/suite/run ignored holds"), [])

        self.write("tests/ecosystem/etcd/judge/main.go", "")
        rows = [most, slips, "rest changed 9 - 1 tests/suite/run ignored holds", "[paths]", "rest tests/suite/"]
        self.assertEqual(unlisted(*rows), ["tests/ecosystem/etcd/run"])

    def test_a_program_that_aborts_is_a_failure(self):
        self.suite("aborts timing_slips")
        self.assertIn("FAILED: the tests of demo did not finish", self.run_ci(code=1))

    def test_a_test_that_returns_early_is_skipped_and_fails_a_long_entry(self):
        self.suite("steady returns_early")
        self.assertIn("\n1 passed, 0 failed, 1 skipped\n", self.run_ci())
        self.suite("steady returns_early", runs="full")
        self.assertIn("a test cannot run here: early: no root", self.run_ci("full", code=1))

    def test_a_hunt_finds_one_test_by_a_part_of_its_name(self):
        self.suite("steady")
        self.assertIn("\n1 of 2 failed\n", self.run_ci("hunt", "slips", "2", code=1))
        self.assertIn("choose one", self.run_ci("hunt", "timing", "2", code=2))
        self.assertIn("no root", self.run_ci("hunt", "returns_early", "2", code=2))


class Choices(Project):
    def test_the_seed_of_the_gate_is_the_commit(self):
        self.table("seed gate 9 - 1 echo $STERNPOST_TEST_SEED $STERNPOST_TEST_SIZE")
        self.run_ci(STERNPOST_TEST_SEED="7", STERNPOST_TEST_SIZE="soak")
        self.assertEqual(self.read("target/ci/seed.log"), f"{int(self.git('rev-parse', 'HEAD')[:12], 16)} small\n")
        self.run_ci("seed", STERNPOST_TEST_SEED="7")
        self.assertEqual(self.read("target/ci/seed.log"), "7 small\n")

    def test_only_a_named_entry_judges_another_server(self):
        self.table("which full 9 - 1 echo ${STERNPOST_BINARY-ours}")
        for word, server in (("full", "ours"), ("which", "other")):
            self.run_ci(word, STERNPOST_BINARY="other")
            self.assertEqual(self.read("target/ci/which.log").strip(), server)

    def test_a_piece_has_its_own_seed(self):
        self.table("cut*2 soak 9 - 1 echo $PIECE/$PIECES $STERNPOST_TEST_SEED $STERNPOST_TEST_SIZE")
        self.run_ci("soak", STERNPOST_TEST_SEED="7")
        self.assertEqual(self.read("target/ci/cut.2.log"), "2/2 8 soak\n")

    def test_each_list_has_its_entries(self):
        self.table(*(f"in-{runs} {runs} 9 - 1 true" for runs in ("first", "gate", "extended", "full", "soak")))
        self.assertEqual(self.listed(), ["in-first", "in-gate"])
        self.assertEqual(self.listed("extended"), ["in-first", "in-extended"])
        self.assertEqual(self.listed("full"), ["in-first", "in-gate", "in-extended", "in-full"])

    def test_full_skips_what_has_passed_on_the_same_files(self):
        self.table("build first 9 - 1 true", "a gate 9 - 1 [ ! -e target/broken ]", "b full 9 - 1 false")
        self.run_ci("a")
        self.assertEqual(self.listed("full"), ["build", "a", "b"])
        self.run_ci("full", code=1)
        self.commit()
        self.assertEqual(self.listed("full"), ["build", "b"])
        self.assertEqual(self.listed(), ["build", "a"])

        self.write("new", "text")
        self.assertEqual(self.listed("full"), ["build", "a", "b"])
        (self.root / "new").unlink()
        self.assertEqual(self.listed("full"), ["build", "b"])

        for failing in ([], ["a"], ["hunt", "a", "1"]):
            self.run_ci()
            self.write("target/broken", "")
            self.run_ci(*failing, code=1)
            self.assertEqual(self.listed("full"), ["build", "a", "b"])
            (self.root / "target/broken").unlink()

    def test_an_interrupted_entry_has_not_passed(self):
        self.table("a extended 9 - 1 [ ! -e target/broken ] || kill -INT $PPID")
        self.run_ci("full")
        self.write("target/broken", "")
        self.run_ci("extended", code=130)
        self.assertEqual(self.listed("full"), ["a"])

    def test_a_pass_after_an_edit_is_not_remembered(self):
        self.table("edits full 9 - 1 touch new")
        self.run_ci("full")
        (self.root / "new").unlink()
        self.assertEqual(self.listed("full"), ["edits"])

    def test_mistakes_are_named(self):
        self.table("one gate 9 - 1 true")
        self.assertIn("no entry is named two", self.run_ci("one", "two", code=2))
        self.table("one gate 9 - 1 true", "two behind 9 - 1 true")
        self.assertIn(".ci/entries:2: a row belongs to a list", self.run_ci(code=2))

    def test_a_check_of_kubernetes_outside_the_entries_is_named(self) -> None:
        checks = '{name: "lists"}, {name: "undo"}, {name: "undo-helm"}, {name: "kine"}'
        self.write("tests/ecosystem/kubernetes/checks.go", checks)
        self.write("tests/ecosystem/etcd/kine/run", "run --checks kine")
        rows = "a gate 9 - 1 run --checks lists,undo-helm --scale 0.1\nb full 9 - 1 tests/ecosystem/etcd/kine/run"
        with contextlib.chdir(self.root):
            self.assertEqual(unlisted_kubernetes_checks(parse_table(rows, [])), ["kubernetes-check-undo"])


class Changes(Project):
    ENTRIES = (
        "build first 9 - 1 true",
        "lint gate 9 - 1 true",
        "install changed 9 - 1 true",
        "store changed 9 - 1 echo $STERNPOST_TEST_SIZE ${STERNPOST_BINARY-ours}; [ ! -e target/broken ]",
        "page*2 changed 9 - 1 true",
        "judge full 9 - 1 true",
        "[paths]",
    )
    PATHS = ("@log store/log/", "store @log", "store store/main.rs", "page *.js", "judge judge/", "install for page")

    def setUp(self) -> None:
        super().setUp()
        for file in ("store/log/a.rs", "store/log/b.rs", "store/logic.rs", "store/main.rs", "ui/a.js", "judge/run"):
            self.write(file, file)
        self.table(*self.ENTRIES, *self.PATHS)

    def test_full_leaves_out_the_entries_that_only_a_change_selects(self) -> None:
        self.assertEqual(self.listed("full"), ["build", "lint", "judge"])

    def test_nothing_is_built_if_no_entry_is_concerned(self) -> None:
        self.write("store/logic.rs", "edited")
        self.write("target/ignored.js", "")
        self.assertEqual(self.listed("changed", "HEAD"), [])
        self.assertIn("\n0 passed, 0 failed", self.run_ci("changed", "HEAD"))

    def test_each_kind_of_change_selects_an_entry(self) -> None:
        changes = {
            "edited": lambda: self.write("store/main.rs", "edited"),
            "untracked": lambda: self.write("store/log/deep/größe 2.rs", ""),
            "deleted": (self.root / "store/log/a.rs").unlink,
            "moved away": lambda: self.git("mv", "store/log/a.rs", "elsewhere.rs"),
        }
        for kind, change in changes.items():
            with self.subTest(kind):
                change()
                self.assertEqual(self.listed("changed", "HEAD"), ["build", "store"])
                self.commit()
                self.assertEqual(self.listed("changed", "HEAD"), [])
                self.assertEqual(self.listed("changed", "HEAD~"), ["build", "store"])
                self.git("reset", "--quiet", "--hard", "HEAD~")

    def test_an_install_runs_before_the_entry_that_it_is_for(self) -> None:
        self.write("ui/a.js", "edited")
        self.assertEqual(self.listed("changed", "HEAD"), ["build", "install", "page.1", "page.2"])

    def test_a_run_judges_this_tree_at_the_long_size_and_resumes(self) -> None:
        self.write("store/main.rs", "edited")
        self.write("judge/run", "edited")
        self.write("target/broken", "")
        self.assertEqual(self.listed("changed", "HEAD"), ["build", "store", "judge"])
        self.run_ci("changed", "HEAD", code=1, STERNPOST_BINARY="other")
        self.assertEqual(self.read("target/ci/store.log"), "long ours\n")
        self.assertEqual(self.listed("changed", "HEAD"), ["build", "store"])
        self.assertEqual(self.listed("full"), ["build", "lint"])

    def test_it_takes_one_commit(self) -> None:
        self.assertIn("changed takes one commit", self.run_ci("changed", code=2))
        self.assertIn("changed takes one commit", self.run_ci("changed", "HEAD", "store", code=2))
        self.assertIn("git knows no commit store", self.run_ci("changed", "store", code=2))

    def test_the_gate_refuses_an_entry_without_paths(self) -> None:
        self.table(*self.ENTRIES, *self.PATHS[:-1])
        self.assertIn("install is marked `changed`, but has no row below [paths]", self.run_ci(code=2))

    def test_the_gate_refuses_a_wrong_row_of_paths(self) -> None:
        mistakes = {
            "store gone/": "gone/ matches no tracked file",
            "store store/log": "store/log matches no tracked file; the path of a folder ends with a slash",
            "store target/": "target/ matches no tracked file",
            "store @typo": "no row above gives the paths of @typo",
            "install for lint": "no row above gives the paths of lint",
            "typo store/": "no entry is named typo",
            "store": "a row has at least one path",
        }
        self.write("target/untracked", "")
        for row, message in mistakes.items():
            with self.subTest(row):
                self.table(*self.ENTRIES, *self.PATHS, row)
                self.assertIn(f".ci/entries:14: {message}", self.run_ci(code=2))


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"test result: {result.testsRun - failed} passed; {failed} failed;")
    sys.exit(1 if failed else 0)
