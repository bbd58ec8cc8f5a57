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
