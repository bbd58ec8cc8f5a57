"""What Grafana's PostgreSQL source sends for the macros in a query."""

import re


def without_macros(sql: str, start: str, end: str, interval_s: int = 3600) -> str:
    def time_group(found: re.Match[str]) -> str:
        seconds = interval_s if found["width"] == "$__interval" else int(found["hours"]) * 3600
        return f'floor(extract(epoch from {found["column"]})/{seconds})*{seconds} AS "time"'

    sql = re.sub(r"\$__timeFilter\((\w+)\)", rf"\1 BETWEEN '{start}' AND '{end}'", sql)
    return re.sub(r"\$__timeGroupAlias\((?P<column>\w+), (?P<width>\$__interval|'(?P<hours>\d+)h')\)", time_group, sql)
