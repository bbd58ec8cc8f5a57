"""The report of a node contains everything up to the log index that it states."""

from iotdb_cluster.server.node.reports import reporting
from tests.nodes.rig import code


def test_a_report_does_not_state_the_index_of_a_database_that_it_lacks(node, session, new_name, monkeypatch):
    path = new_name()
    process_report = reporting._process_report

    def create_database_first(*arguments):
        monkeypatch.undo()
        assert 200 == code(session.set_storage_group(path))
        return process_report(*arguments)

    monkeypatch.setattr(reporting, "_process_report", create_database_first)
    report = node.report()

    created_at = node._process._node.cluster.state.incarnation_of(path)
    assert path in report.databases or report.meta.last_applied < created_at
