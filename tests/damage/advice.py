"""A user who runs the commands of each message word for word."""

import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.errors import Corruption
from tests.apps.backup.conftest import Server, command
from tests.damage.history import files_of
from tests.nodes.rig import RunningNode, running, wait_for


def words_of(pattern: str, text: str) -> list[str]:
    """The arguments of the one command in a message that matches."""
    (line,) = re.findall(f"iotdb-cluster ({pattern}[^'\n]*)", text)
    return shlex.split(line)


@contextmanager
def brought_back(node: RunningNode) -> Iterator[str | None]:
    """Start a single node, whatever it takes. Yields the output of the advised command, or None if none was needed."""
    before = files_of(node.directory)
    try:
        node.start()
    except Corruption as refusal:
        advice = words_of("(?:check|backup)", str(refusal))
        refused = files_of(node.directory)
        assert all(refused.get(name) == data for name, data in before.items() if not name.startswith("raft/"))
    else:
        try:
            wait_for(lambda: node.is_ready, "the node is ready")
            if not ask_report(node.meta_address).damaged_groups:
                yield None
                return
            status = " ".join(command("status", "--meta", "{}:{}".format(*node.meta_address)).out.split())
        finally:
            node.stop()
        advice = words_of("check", status.replace("DATA_DIR", f'"{node.directory}"'))
    checked = command("check", node.directory)
    assert (1, advice) == (checked.status, words_of("(?:check|backup)", checked.out))
    done = command(*advice)
    if advice[0] == "check":
        assert 0 == done.status, done.out + done.err
        with running([node]):
            yield done.out
        return
    assert refused == files_of(node.directory), "the rescue has changed the directory"
    assert done.status == bool(re.search("^(lost|uncertain):", done.out, re.MULTILINE)), done.out + done.err
    (put_aside,) = re.findall("mkdir .*", done.out)
    subprocess.run(["sh", "-c", put_aside], check=True)
    with running([node]):
        Server(node.client_address).run(*words_of("restore rescued", done.out))
        yield done.out
