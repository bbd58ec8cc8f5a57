"""REST follows a `time_zone` that a user has chosen, and none that a program has written."""

from datetime import datetime

import pytest

from iotdb_cluster.server.node.children.gateway import GatewaySupervisor
from iotdb_cluster.server.node.configuration.config import YAML_NAME, load
from iotdb_cluster.server.node.configuration.config_text import as_yaml

OLD_ENTRY = '# Time zone of a session that names none.\ntime_zone: "{}"\n'
OTHERS = "# ==== All other settings, with their defaults. Remove the '#' in front of one to change it.\n"
OF_INIT = as_yaml({"time_zone": "Europe/Berlin"}, has_default_zone=True)


def loaded(tmp_path, text, **variables):
    (tmp_path / YAML_NAME).write_text(text)
    return load(tmp_path, to_start=False, environment=variables)


@pytest.mark.parametrize(
    ("text", "zone"),
    [
        pytest.param('time_zone: "+08:00"\n', "+08:00", id="written by hand"),
        pytest.param(as_yaml(), None, id="shipped"),
        pytest.param(as_yaml().replace("#time_zone", "time_zone"), None, id="shipped, and turned on"),
        pytest.param(OF_INIT, None, id="of init"),
        pytest.param(OF_INIT + "http_time_zone: Asia/Tokyo\n", "Asia/Tokyo", id="of init, with a zone for REST"),
        pytest.param("time_zone: UTC\nhttp_time_zone: Asia/Tokyo\n", "Asia/Tokyo", id="both written by hand"),
        pytest.param(as_yaml({"time_zone": "Asia/Tokyo"}), "Asia/Tokyo", id="of a new cluster"),
        pytest.param(OF_INIT.replace('"Europe/Berlin"', "Asia/Tokyo"), "Asia/Tokyo", id="of init, and changed"),
        pytest.param(OLD_ENTRY.format("+08:00"), None, id="shipped with 0.6.0"),
        pytest.param(OLD_ENTRY.format("+01:00"), "+01:00", id="shipped with 0.6.0, and changed"),
        pytest.param(OLD_ENTRY.format("Europe/Berlin") + OTHERS, None, id="of the init of 0.6.0"),
        pytest.param(OTHERS + OLD_ENTRY.format("+08:00"), "+08:00", id="of the start of 0.6.0, and turned on"),
    ],
)
def test_who_has_written_the_zone(tmp_path, text, zone):
    configuration = loaded(tmp_path, text)
    gateway = GatewaySupervisor(configuration.settings, print, configuration.chosen_zone)
    flags = [flag for flag in gateway._next_launch().command if flag.startswith("--time-zone")]
    assert ([f"--time-zone={zone}"] if zone else []) == flags


def test_a_variable_is_always_a_choice(tmp_path):
    assert "Europe/Berlin" == loaded(tmp_path, OF_INIT, IOTDB_TIME_ZONE="Europe/Berlin").chosen_zone


@pytest.mark.parametrize(("zone", "count"), [(datetime.now().astimezone().isoformat()[-6:], 0), ("+03:07", 1)])
def test_a_default_that_differs_from_the_machine_gets_a_notice(tmp_path, zone, count):
    notices = loaded(tmp_path, as_yaml({"time_zone": zone}, has_default_zone=True)).notices
    assert count == sum("set http_time_zone" in notice for notice in notices)


def test_the_zone_that_was_once_shipped_gets_a_notice(tmp_path):
    (notice,) = loaded(tmp_path, OLD_ENTRY.format("+08:00")).notices
    assert "delete time_zone" in notice
