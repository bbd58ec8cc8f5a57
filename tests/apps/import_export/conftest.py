import pytest

from tests.apps.import_export.rig import imported


@pytest.fixture
def read(tmp_path):
    """Imports a text as a file, with the arguments of `imported`."""

    def run(text, **more):
        path = tmp_path / "some.csv"
        path.write_bytes(text.encode() if isinstance(text, str) else text)
        return imported(path, **more)

    return run


@pytest.fixture(autouse=True)
def old_scripts(request, monkeypatch):
    """These two files check their results with statements of the 2020 dialect."""
    if request.path.name in ("test_import.py", "test_files_in_and_out.py"):
        monkeypatch.setenv("IOTDB_DIALECT", "2020")
