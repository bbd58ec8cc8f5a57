"""The runner of .ci/run and .ci/long, with stages that only note that they ran."""

import os
import re
import shutil
import subprocess

import pytest

from tests.project.pages import PROJECT

pytestmark = pytest.mark.slow

SCRIPT = """
source "$(dirname "$0")/recorded_stages.sh"
setup  install 'echo install >> ../ran'
fixed  one     'echo one${FIRST:-} >> ../ran'
fixed  two     'echo two >> ../ran; eval "$TWO"'
search seeds   'echo seeds$FIRST >> ../ran'
continue_stages "$@"
"""


class Clone:
    """A repository that has only the runner and that script."""

    def __init__(self, directory):
        self.directory = directory
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(directory), "FIRST": "7", "TWO": ""}
        shutil.copytree(PROJECT / ".ci", directory / ".ci", ignore=shutil.ignore_patterns("results"))
        shutil.copy(PROJECT / ".gitignore", directory)
        (directory / ".ci" / "long").write_text(SCRIPT)
        self.git("init")
        self.commit()

    def git(self, *arguments):
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost", *arguments]
        subprocess.run(command, cwd=self.directory, env=self.environment, capture_output=True, check=True)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--allow-empty", "--message=a change")

    def run(self, *arguments, status=0, **variables):
        """The stages that ran. `output` has what the runner printed."""
        ran = self.directory.parent / "ran"
        ran.write_text("")
        done = subprocess.run(
            ["bash", ".ci/long", *arguments],
            cwd=self.directory,
            env=self.environment | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        self.output = done.stdout
        assert done.returncode == status, self.output
        return ran.read_text().split()

    def table(self):
        assert self.run("table") == []
        return dict(re.findall(r"(?m)^(?:fixed|search) +(\w+) +(?:\d+ s +)?(.*)", self.output))


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path / "clone")


def test_a_second_call_continues_after_an_interrupt(clone):
    # The runner is the parent of `timeout`, which is the parent of the stage.
    interrupt = "read -r _ _ _ runner _ < /proc/$PPID/stat; sleep 0.5; kill $runner; sleep 60"
    assert clone.run(TWO=interrupt, status=130) == ["install", "one", "two"]
    assert clone.table() == {"one": "passed", "two": "not run", "seeds": "not run"}

    assert clone.run() == ["install", "two", "seeds7"]

    assert clone.table() == {"one": "passed", "two": "passed", "seeds": "passed"}
    assert clone.run() == []


def test_a_failed_stage_runs_again_and_its_failure_stays_visible(clone):
    assert clone.run("fixed", TWO="echo the cause; false", status=1) == ["install", "one", "two"]
    assert clone.table() == {"one": "passed", "two": "FAILED", "seeds": "not run"}

    assert clone.run("fixed") == ["install", "two"]

    assert clone.table()["two"] == "passed, but failed 1 of 2 times"
    (log,) = (clone.directory / ".ci" / "results").glob("*-two.log")
    assert log.read_text() == "the cause\n"


def test_a_stage_runs_again_for_another_seed_or_commit_or_on_request(clone):
    clone.run("one", "search")

    assert clone.run("one", "search", FIRST="8") == ["install", "seeds8"]
    assert clone.run("--again", "one") == ["install", "one"]
    clone.commit()
    assert clone.run("one") == ["install", "one"]


def test_a_tree_with_changes_does_not_count_as_its_commit(clone):
    clone.run("one")
    (clone.directory / "new.py").touch()

    assert clone.run("fixed") == ["install", "one", "two"]
    assert clone.run("two") == ["install", "two"]
    assert "count for no commit" in clone.output

    (clone.directory / "new.py").unlink()
    assert clone.table() == {"one": "passed", "two": "not run", "seeds": "not run"}


def test_a_stage_does_not_count_if_the_tree_changes_while_it_runs(clone):
    clone.run("two", TWO="touch new.py")
    (clone.directory / "new.py").unlink()

    assert clone.table()["two"] == "not run"


def test_an_unknown_stage_is_refused_before_any_runs(clone):
    assert clone.run("one", "three", status=2) == []
    assert "there is no stage three; there are: install one two seeds" in clone.output


@pytest.mark.parametrize("status", [0, 1])
def test_a_stage_runs_beside_the_later_ones_and_its_result_counts(clone, status):
    """Each of the two stages waits for the other."""
    (clone.directory / ".ci" / "long").write_text(f"""
        source "$(dirname "$0")/stages.sh"
        beside idle 'nice >> ../ran; until grep -q later ../ran; do sleep 0.1; done; echo its output; exit {status}'
        stage later 'until [ -s ../ran ]; do sleep 0.1; done; echo later >> ../ran'
        run_stages "$@"
    """)

    assert clone.run(status=status) == ["19", "later"]

    assert "\nits output\n" in clone.output
    assert clone.output.endswith(f"{2 - status} passed, {status} failed\n")


def test_each_stage_prints_its_cpu_time_also_after_a_failure(clone):
    """The stage writes what bash's `times` would write after minutes of work, in English and in German."""
    busy = "times() { echo 0m0.900s 0m0.200s; echo 2m3,500s 1m0,600s; }; exit 1"

    clone.run("two", TWO=busy, status=1)

    assert re.search(r"(?m)^two took \d+ s, and 185 s of CPU time$", clone.output)
    assert re.search(r"(?m)^ +\d+ s +185 s CPU +two +FAILED$", clone.output)


@pytest.mark.parametrize("script", ["run", "long"])
def test_the_real_stages_name_targets_of_the_makefile(script):
    targets = set(re.findall(r"(?m)^([a-z-]+):", (PROJECT / "Makefile").read_text()))
    calls = re.findall(r"\bmake((?: [a-z-]+)+)", (PROJECT / ".ci" / script).read_text())
    named = {word for call in calls for word in call.split() if not word.startswith("--")}

    assert "test-process" in named
    assert named - targets == set()


def test_ci_begins_with_the_two_commands_of_the_readme_and_the_other_quick_tests():
    targets = re.findall(r"(?m)^make (\w+)", (PROJECT / "README.md").read_text())
    first_command = re.search(r"(?m)^(?:stage|beside) +\S+ +(.*)", (PROJECT / ".ci" / "run").read_text())[1]

    assert first_command.split() == [".ci/newcomer", *targets, "test-integration"]
