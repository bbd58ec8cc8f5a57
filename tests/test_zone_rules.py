"""The rules of time zones have one source, and can be recorded and continued."""

import pickle
import shutil
import zoneinfo
from datetime import UTC, datetime, timedelta
from importlib import resources
from pathlib import Path

import pytest

import iotdb_cluster
from iotdb_cluster import zone_rules
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.types.dates.recorded_zones import RecordedZone, changes_of, digest_of
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.zone_rules import named_zone, rules_version


@pytest.fixture
def system_files(tmp_path, monkeypatch):
    """In the system's files, Berlin has the rules of Tokyo."""
    (tmp_path / "Europe").mkdir()
    shutil.copy(resources.files("tzdata") / "zoneinfo/Asia/Tokyo", tmp_path / "Europe/Berlin")
    monkeypatch.setattr(zone_rules, "_loaded", {})
    before = zoneinfo.TZPATH

    def use(path):
        zoneinfo.reset_tzpath(path)
        zoneinfo.ZoneInfo.clear_cache(only_keys=["Europe/Berlin"])
        zone_of.cache_clear()
        zone_rules._system_version.cache_clear()

    use([tmp_path])
    yield tmp_path
    use(before)


@pytest.mark.parametrize(("first_line", "hours"), [("# version 2019c", 1), ("# version 2999a", 9), ("# ddeps", 1)])
def test_the_newer_source_counts(system_files, first_line, hours):
    (system_files / "tzdata.zi").write_text(f"{first_line}\n")
    moment = datetime(2024, 1, 1, tzinfo=named_zone("Europe/Berlin"))
    assert timedelta(hours=hours) == moment.utcoffset() == pickle.loads(pickle.dumps(moment)).utcoffset()
    assert f"2024-01-01T0{hours}:00:00.000+0{hours}:00" == format_timestamp(1_704_067_200_000, moment.tzinfo)
    assert (hours == 9) == (rules_version() == "2999a")


def test_utc_never_comes_from_the_system(system_files):
    (system_files / "tzdata.zi").write_text("# version 2999a\n")
    shutil.copy(system_files / "Europe/Berlin", system_files / "Zulu")
    assert timedelta() == datetime(2024, 1, 1, tzinfo=named_zone("Zulu")).utcoffset()


def test_no_other_module_loads_a_zone():
    sources = Path(iotdb_cluster.__file__).parent.rglob("*.py")
    assert ["zone_rules.py"] == [path.name for path in sources if b"ZoneInfo(" in path.read_bytes()]


@pytest.mark.parametrize("name", ["Europe/Dublin", "America/Santiago", "Australia/Lord_Howe", "Pacific/Apia"])
def test_a_recorded_zone_equals_its_original_around_each_change(name):
    zone = named_zone(name)
    recorded = RecordedZone(name, changes_of(zone))

    def facts(moment):
        return moment.replace(tzinfo=None), moment.fold, moment.utcoffset(), moment.dst()

    for time_s in [change.time_s + shift for change in changes_of(zone)[:130] for shift in (-1, 0, 1_799, 3_600)]:
        assert facts(datetime.fromtimestamp(time_s, zone)) == facts(datetime.fromtimestamp(time_s, recorded))
        for fold in (0, 1):
            local = (datetime.fromtimestamp(time_s, zone) - timedelta(minutes=20)).replace(fold=fold)
            assert local.astimezone(UTC) == local.replace(tzinfo=recorded).astimezone(UTC)


def test_zones_have_one_digest_if_their_clocks_agree_since_2000():
    berlin, paris, london = (digest_of(named_zone(f"Europe/{city}")) for city in ("Berlin", "Paris", "London"))
    assert berlin == paris != london
