"""The Compose file of docs/containers.md describes the same new cluster as `init`."""

from iotdb_cluster.server.node.configuration.variables import settings_in_environment
from iotdb_cluster.settings import Settings
from tests.process.containers import Page


def test_each_node_has_one_time_zone_for_its_ports_and_its_commands():
    for service in Page().services.values():
        variables = service["environment"]
        settings = Settings(**settings_in_environment(variables))
        assert (variables["TZ"], "") == (settings.time_zone, settings.http_time_zone)


def test_all_nodes_run_the_image_that_the_page_builds():
    images = {(each["image"], each["pull_policy"], each.get("build")) for each in Page().services.values()}
    assert {("iotdb-cluster", "never", None)} == images
