"""Which slow tests `make check` chooses."""

import pytest

from tests.affected import SLOW_TESTS, affected_since, git, selected
from tests.project.pages import PROJECT


def test_the_table_names_only_paths_that_exist():
    assert [] == [path for path in [*SLOW_TESTS, *selected(SLOW_TESTS)] if not (PROJECT / path).exists()]


@pytest.mark.parametrize("path", ["iotdb_cluster/new/a.py", "pyproject.toml", "tests/nodes/rig.py"])
def test_an_unknown_path_selects_all(path):
    assert ["tests"] == selected(["docs/backup.md", path])


def test_all_are_selected_without_a_repository(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert ["tests"] == affected_since("no-such-branch")


@pytest.mark.process
def test_committed_moved_and_new_files_count(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    commit = ("-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--no-gpg-sign", "-m", "a change")
    for name in "abcd":
        (tmp_path / "tests" / name).mkdir(parents=True)
        (tmp_path / "tests" / name / "test_old.py").write_text(name)
    git("init")
    git("add", ".")
    git(*commit)
    git("branch", "base")
    assert [] == affected_since("base")

    git("mv", "tests/a/test_old.py", "tests/b/test_moved.py")
    git(*commit)
    (tmp_path / "tests/c/test_new.py").touch()
    assert ["tests/a", "tests/b", "tests/c"] == affected_since("base")
