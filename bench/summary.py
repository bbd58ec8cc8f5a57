"""The rows of the table that opens `docs/performance.md`."""

from typing import NamedTuple


class Headline(NamedTuple):
    """A row of the summary. It repeats the cell of `case` and `system` in the page's table of `workload`."""

    link: str
    """The subject, as a Markdown link to its method."""
    workload: str
    case: str
    system: str
    unit: str
    conditions: str


HEADLINES = (
    Headline(
        link="[Writes in batches](#changing-devices)",
        workload="records",
        case="`insertRecords`, rows/s",
        system="3 nodes",
        unit="rows/s",
        conditions="one client, 1,000 rows of 10 values in each request; varies widely between runs",
    ),
    Headline(
        link="[Writes of Telegraf](#real-senders)",
        workload="senders",
        case="system metrics of 43 hosts, CPU ms",
        system="1 node",
        unit="ms of CPU time",
        conditions="a request with the system metrics of 43 hosts, about 1,000 lines; with the gateway and the flush",
    ),
    Headline(
        link="[Writes of single rows](#single-rows)",
        workload="rows",
        case="single rows, rows/s",
        system="3 nodes",
        unit="rows/s",
        conditions="one client, one value in each request",
    ),
    Headline(
        link="[Size on disk](#size-on-disk)",
        workload="disk",
        case="MQTT: two decimals, one value in a message, bytes a point",
        system="1 node",
        unit="bytes a point",
        conditions="simulated MQTT sensors with two decimals; other sources need half to three times as much",
    ),
    Headline(
        link="[Peak memory](#loading-a-history)",
        workload="dense",
        case="peak memory, MB",
        system="1 node",
        unit="MB",
        conditions="loading 36 days of 1,000 series; without the gateway and the SQL process",
    ),
    Headline(
        link="[Hourly means of a day, IoTDB's SQL](#iotdbs-sql)",
        workload="dashboard",
        case="hourly means of 1,000 series, ms",
        system="1 node",
        unit="ms",
        conditions="100 devices of 10 series, repeated query",
    ),
    Headline(
        link="[Daily means of a year, IoTDB's SQL](#queries-over-a-year)",
        workload="history",
        case="daily mean of all series, CPU ms",
        system="1 node",
        unit="ms of CPU time",
        conditions="100 devices of 10 series, a row a minute, first run",
    ),
    Headline(
        link="[Daily means of a year, in a plant's fifth year](#a-plants-fifth-year)",
        workload="fifth_year",
        case="plant A, 1826 days, daily means of up to a year, first run, CPU ms",
        system="1 node",
        unit="ms of CPU time",
        conditions="one of 5,000 series with a row a second, first run; the store was built by copying files",
    ),
    Headline(
        link="[Everyday queries, standard SQL](#standard-sql)",
        workload="everyday",
        case="time against QuestDB, geometric mean",
        system="1 node",
        unit="times as long as on QuestDB",
        conditions="15 queries on 1,000 devices with 2.3 million rows; geometric mean",
    ),
    Headline(
        link="[Pause of writes after a crash](#losing-and-adding-a-node)",
        workload="failover",
        case="writes pause after the leader is killed, median s",
        system="3 nodes",
        unit="s",
        conditions="the leader's process is killed; median",
    ),
)
