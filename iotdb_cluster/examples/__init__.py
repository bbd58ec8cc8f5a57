"""Example files that ship with the package: sample data, Grafana dashboards, alert rules and a script."""

from pathlib import Path

EXAMPLES = Path(__file__).parent
