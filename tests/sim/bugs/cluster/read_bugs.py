"""Known mistakes in reads of many series. Only aggregates, SELECT LAST, ALIGN BY DEVICE and scans can see them."""

from dataclasses import replace
from itertools import count, islice

from iotdb_cluster.server.query.remote.calls import ScanRequest
from iotdb_cluster.server.query.scan import devices, store_pages, whole_devices
from iotdb_cluster.server.query.scan.aggregate_pages import _PageAggregator, aggregate_page
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.storage.timeseries.read import database_reader
from iotdb_cluster.storage.timeseries.read.deletion_lookup import deletion_lookup
from iotdb_cluster.storage.timeseries.read.device_scan import DeviceScanner
from iotdb_cluster.storage.timeseries.read.last_points import LastPointSearch
from tests.sim.bugs.group.bugs import Bug
from tests.sim.cluster.play import play, world_of
from tests.sim.cluster.spreading import SpreadWorld
from tests.sim.cluster.thresholds import has_low_thresholds
from tests.sim.cluster.world import World

_open_aggregates = _PageAggregator.__init__
_find_last_points = Sources.find_last_points
_page = DeviceScanner.page
_search_batch = LastPointSearch._search_batch
_homes = devices._homes


def many_series_ignore_deletions(devices, deletions):
    """The reader of many series returns deleted points."""
    return deletion_lookup(devices, ())


def overwritten_points_count_twice(self, scan, aggregation, pages):
    """An aggregate takes both the old value of a point, from a file, and the new one."""
    pages.reader._repeated = lambda parts, times: iter(())
    _open_aggregates(self, scan, aggregation, pages)


async def last_value_outlives_its_overwrite(self, group, points, wanted, first, last):
    """A cache of last points only notices later times."""
    await _find_last_points(self, group, points, wanted, first, last)
    known, series = vars(self.node.caches).setdefault("last_values", {}), points.series
    for at in wanted[points.is_found[wanted]]:
        key = series.keys[series.key_of[at]]
        values = points.values[key[1]]
        values[at] = known.setdefault((series.devices[series.device_of[at]], key, points.times[at]), values[at])


def last_points_are_in_the_last_rows(self, reader, in_table, batch, wanted, choose_parts):
    """A series has no last point if the newest rows of its device lack it."""
    _search_batch(self, reader, in_table, batch, wanted, reader.last_parts)


def next_page_skips_a_row(self, limits):
    """A page ends before a row, and says that the next one begins behind it."""
    page = _page(self, limits)
    return page if page.resume is None else replace(page, resume=page.resume + 1)


def next_page_repeats_its_device(self, limits):
    """A page begins with the first row of its device, even if an earlier page had that."""
    return _page(replace(self, scan=replace(self.scan, resume=None)), limits)


async def devices_end_with_their_page(*arguments):
    """ALIGN BY DEVICE takes the first rows of a long device for all."""
    scanned = await devices.scan_devices(*arguments)
    return scanned._replace(page=replace(scanned.page, resume=None))


def aggregates_end_with_their_page(*arguments):
    """A scan takes the first windows of a group for all."""
    return replace(aggregate_page(*arguments), resume=None)


def scan_skips_devices_that_have_moved(state, grants):
    """A scan asks the group that had a device at first, and that group does not check whether it still has."""
    home_of = _homes(state, grants)

    def first_home_of(device):
        home = home_of(device)
        if home.database is None:
            return home
        group = state.bootstrap.table.region_of(home.database, device).group
        return home._replace(group=group) if group in state.table.headers else home

    return first_home_of


def scan_names_no_slots(*arguments, **fields):
    return ScanRequest(*arguments, **{**fields, "slots": []})


def _seeds_of(world, *, is_low=True):
    """What the n-th cluster seed says that plays this world, with low thresholds or with the usual ones."""

    def fault_of(number):
        seeds = (seed for seed in count() if world_of(seed) is world and has_low_thresholds(seed) == is_low)
        return play(next(islice(seeds, number, None))).fault

    return fault_of


def _bug(owner, attribute, replacement, budget, also=None):
    return Bug(replacement.__name__, owner, attribute, replacement, budget, also)


_UNCHECKED = _bug(devices, "ScanRequest", scan_names_no_slots, 0)

BUGS = [
    (_bug(database_reader, "deletion_lookup", many_series_ignore_deletions, 10), _seeds_of(World)),
    (_bug(_PageAggregator, "__init__", overwritten_points_count_twice, 20), _seeds_of(World)),
    (_bug(Sources, "find_last_points", last_value_outlives_its_overwrite, 20), _seeds_of(World, is_low=False)),
    (_bug(LastPointSearch, "_search_batch", last_points_are_in_the_last_rows, 20), _seeds_of(World)),
    (_bug(DeviceScanner, "page", next_page_skips_a_row, 20), _seeds_of(World)),
    (_bug(DeviceScanner, "page", next_page_repeats_its_device, 20), _seeds_of(World)),
    (_bug(whole_devices, "scan_devices", devices_end_with_their_page, 20), _seeds_of(World)),
    (_bug(store_pages, "aggregate_page", aggregates_end_with_their_page, 20), _seeds_of(World)),
    (_bug(devices, "_homes", scan_skips_devices_that_have_moved, 20, also=_UNCHECKED), _seeds_of(SpreadWorld)),
]
"""Each with the seeds that must find it."""
