"""The Compose file of docs/containers.md describes the same new cluster as `init`."""

from iotdb_cluster.cli.local.new_configuration import new_cluster_settings
from iotdb_cluster.server.node.configuration.variables import settings_in_environment
from iotdb_cluster.settings import Settings
from tests.process.containers import Page


def test_each_node_has_the_settings_of_a_new_cluster():
    for service in Page().services.values():
        variables = service["environment"]
        wanted = new_cluster_settings(variables["TZ"])
        settings = Settings(**settings_in_environment(variables))
        assert wanted == {name: getattr(settings, name) for name in wanted}


def test_all_nodes_run_the_image_that_the_page_builds():
    images = {(each["image"], each["pull_policy"], each.get("build")) for each in Page().services.values()}
    assert {("iotdb-cluster", "never", None)} == images
