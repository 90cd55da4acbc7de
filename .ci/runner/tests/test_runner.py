"""Runs `.ci/run` on small made-up projects, and holds the project's own tables against its files."""

import itertools
import json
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

from runner import checkout, selection  # noqa: E402
from runner.repeatable import RULES  # noqa: E402
from runner.table import TABLE, Run, matches, parse_table  # noqa: E402

# Fails the first time that it runs, and counts its runs.
FAILS_ONCE = "echo >>runs; echo said in run $(wc -l <runs); [ $(wc -l <runs) -gt 1 ]"

RUST_TESTS = """
#[test] fn steady() {}
#[test] fn timing_slips() { crate::fail_in_run("timing_slips", 1) }
#[test] fn timing_breaks() { crate::fail_in_run("timing_breaks", 1); crate::fail_in_run("timing_breaks", 3) }
#[test] fn unlisted() { crate::fail_in_run("unlisted", 1) }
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
        self.write(RULES, "# A comment.\ndemo::timing_*\n")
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

    def run_ci(self, *words, code=0, **variables):
        inherited = {name: value for name, value in os.environ.items() if "TARGET_DIR" not in name}
        environment = inherited | {"STERNPOST_TEST_SEED": ""} | variables
        done = subprocess.run([self.root / ".ci/run", *words], capture_output=True, text=True, env=environment)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def listed(self, *words):
        return [line.split()[0] for line in self.run_ci("--list", *words).splitlines()]


class Verdicts(Project):
    def test_a_failure_is_named_at_the_end_and_stops_nothing(self):
        self.table("bad gate - - 9 - never echo error: the cause; exit 3", "good gate - - 9 - never seq 5000")
        end = self.run_ci(code=1).partition("2 entries in")[2]
        self.assertRegex(end, r"bad .* FAILED: exit code 3\n +error: the cause\n")
        self.assertTrue(end.endswith("\n1 passed, 1 failed, 0 skipped\n"), end)
        self.assertEqual(len(self.read("target/ci/good.log").splitlines()), 5000)

    def test_nothing_runs_after_a_first_entry_that_fails(self):
        self.table("build first - - 9 - never false", "next gate - - 9 - never true")
        self.assertIn("1 entries did not run", self.run_ci(code=1))

    def test_an_entry_behind_another_has_a_verdict_too(self):
        self.table("front gate - - 9 - never true", "back gate,behind - - 9 - never false")
        self.assertRegex(self.run_ci(code=1), r"back .* FAILED")

    def test_too_few_tests_are_a_failure(self):
        self.table("few gate - - 9 3 never echo 'test result: ok. 2 passed; 0 failed;'")
        self.assertIn("2 tests passed, 3 are the least", self.run_ci(code=1))

    def test_an_entry_ends_at_its_limit_with_all_its_processes(self):
        self.table("hangs gate - - 1 - never sleep 600 & echo $! >pid; wait")
        self.assertIn("out of time", self.run_ci(code=1))
        command_line = Path(f"/proc/{self.read('pid').strip()}/cmdline")
        deadline = time.monotonic() + 30
        while subprocess.run(["grep", "--silent", "--no-messages", "sleep", command_line]).returncode == 0:
            self.assertLess(time.monotonic(), deadline, "the process lives on")

    def test_entries_of_a_background_job_can_be_interrupted(self):
        self.table("signal gate - - 9 - never ! bash -c 'kill -INT $$'")
        job = subprocess.run(["bash", "-c", ".ci/run & wait $!"], cwd=self.root, capture_output=True, text=True)
        self.assertEqual(job.returncode, 0, job.stdout)

    def test_an_entry_that_passes_its_repetition_is_flaky(self):
        self.table(f"slips gate - - 9 - whole {FAILS_ONCE}")
        self.assertRegex(self.run_ci(), r"FLAKY slips.*\n +said in run 1\n")

    def test_an_entry_about_data_runs_once(self):
        self.table(f"data gate - - 9 - never {FAILS_ONCE}")
        self.run_ci(code=1)
        self.assertEqual(self.read("runs"), "\n")

    def test_a_hunt_counts_failures_and_repeats_none(self):
        self.table(f"slips gate - - 9 - whole {FAILS_ONCE}")
        self.assertIn("\n1 of 3 failed\n", self.run_ci("hunt", "slips", "3", code=1))


class RustTests(Project):
    def suite(self, tests, runs="gate"):
        self.write("Cargo.toml", '[workspace]\n[package]\nname = "demo"\nedition = "2024"\n')
        self.write("src/lib.rs", RUST_TESTS)
        self.table(f"tests {runs} src/ - 120 1 tests cargo test --workspace --lib --no-fail-fast -- --exact {tests}")

    def test_a_test_of_timing_is_repeated_alone(self):
        self.suite("steady timing_slips")
        output = self.run_ci()
        self.assertRegex(output, r"FLAKY demo timing_slips(.*\n)+ +bad luck of timing_slips")
        self.assertTrue(output.endswith("\n2 passed, 0 failed, 0 skipped\n"), output)

    def test_a_second_failure_counts(self):
        self.suite("timing_breaks")
        self.assertIn("timing_breaks failed, and again alone", self.run_ci(code=1))

    def test_an_unlisted_test_is_never_repeated(self):
        self.suite("steady unlisted")
        self.run_ci(code=1)
        self.assertEqual(self.read("unlisted"), "x")

    def test_a_program_that_aborts_is_a_failure(self):
        self.suite("aborts timing_slips")
        self.assertIn("FAILED: the tests of demo did not finish", self.run_ci(code=1))

    def test_a_test_that_returns_early_is_skipped_and_fails_a_long_entry(self):
        self.suite("steady returns_early")
        self.assertIn("\n1 passed, 0 failed, 1 skipped\n", self.run_ci())
        self.suite("steady returns_early", runs="long")
        self.assertIn("a test cannot run here: early: no root", self.run_ci("full", code=1))

    def test_a_hunt_finds_one_test_by_a_part_of_its_name(self):
        self.suite("steady")
        self.assertIn("\n1 of 2 failed\n", self.run_ci("hunt", "slips", "2", code=1))
        self.assertIn("choose one", self.run_ci("hunt", "timing", "2", code=2))
        self.assertIn("no root", self.run_ci("hunt", "returns_early", "2", code=2))


class Choices(Project):
    def test_the_seed_of_the_gate_is_the_commit(self):
        self.table("seed gate - - 9 - never echo $STERNPOST_TEST_SEED $STERNPOST_TEST_SIZE")
        self.run_ci(STERNPOST_TEST_SEED="7", STERNPOST_TEST_SIZE="soak")
        self.assertEqual(self.read("target/ci/seed.log"), f"{int(self.git('rev-parse', 'HEAD')[:12], 16)} small\n")
        self.run_ci("seed", STERNPOST_TEST_SEED="7")
        self.assertEqual(self.read("target/ci/seed.log"), "7 small\n")

    def test_only_a_named_entry_judges_another_server(self):
        self.table("which long src/ 1 9 - never echo ${STERNPOST_BINARY-ours}")
        for word, server in (("full", "ours"), ("which", "other")):
            self.run_ci(word, STERNPOST_BINARY="other")
            self.assertEqual(self.read("target/ci/which.log").strip(), server)

    def test_a_piece_has_its_own_seed(self):
        self.table("cut*2 soak - - 9 - never echo $PIECE/$PIECES $STERNPOST_TEST_SEED $STERNPOST_TEST_SIZE")
        self.run_ci("soak", STERNPOST_TEST_SEED="7")
        self.assertEqual(self.read("target/ci/cut.2.log"), "2/2 8 soak\n")

    def test_the_commit_draws_long_entries_within_the_budget(self):
        self.table(f"long*40 long src/ {selection.DRAW_BUDGET_S // 5} 9 - never true")
        first = self.listed()
        self.assertEqual((len(first), first), (5, self.listed()))
        self.commit()
        self.assertNotEqual(first, self.listed())

    def test_due_follows_changed_new_and_renamed_files_and_new_commands(self):
        self.write("a/file", "text")
        rows = ["@both a/ b/", "a long a/ 1 9 - never echo a", "b long b/*.rs 1 9 - never echo b"]
        self.table(*rows, "both long @both 1 9 - never true")
        self.assertEqual(self.run_ci("due", "HEAD"), "no entry is due\n")
        self.write("b/new.rs", "text")
        self.assertEqual(self.listed("due", "HEAD"), ["b", "both"])
        self.commit()
        self.git("mv", "a/file", "elsewhere")
        self.assertEqual(self.listed("due", "HEAD"), ["a", "both"])
        self.commit()
        self.table(*rows, "both long @both 1 9 - never false")
        self.assertEqual(self.listed("due", "HEAD~"), ["both"])

    def test_mistakes_are_named(self):
        self.table("one gate - - 9 - never true")
        self.assertIn("no entry is named two", self.run_ci("one", "two", code=2))
        self.assertIn("nowhere names no commit", self.run_ci("due", "nowhere", code=2))
        self.table("one gate - - 9 - never true", "two gate @missing - 9 - never true")
        self.assertIn(".ci/entries:2: no line above defines @missing", self.run_ci(code=2))


class OurTables(unittest.TestCase):
    def setUp(self):
        self.table = parse_table((CI.parent / TABLE).read_text())
        self.files = checkout.git(
            "-C", str(CI.parent), "ls-files", "--cached", "--others", "--exclude-standard"
        ).split()

    def test_every_path_names_a_file(self):
        for pattern in {pattern for entry in self.table for pattern in entry.paths}:
            self.assertTrue(any(matches(pattern, file) for file in self.files), pattern)

    def test_the_gate_runs_every_suite_of_the_workspace(self):
        metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=CI.parent)
        targets = [target for package in json.loads(metadata)["packages"] for target in package["targets"]]
        words = " ".join(entry.command for entry in selection.named(self.table, ["tests", "other-tests"])).split()
        named = {name for flag, name in itertools.pairwise(words) if flag == "--test"}
        self.assertEqual(named, {target["name"] for target in targets if target["kind"] == ["test"]})

    def test_every_source_makes_a_long_entry_with_tests_due(self):
        suites = [entry for entry in selection.marked(self.table, Run.LONG) if entry.least]
        for file in self.files:
            if file.endswith((".rs", ".go", ".proto")) and "benches/" not in file:
                self.assertTrue(any(entry.concerns(file) for entry in suites), file)


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"test result: {result.testsRun - failed} passed; {failed} failed;")
    sys.exit(1 if failed else 0)
