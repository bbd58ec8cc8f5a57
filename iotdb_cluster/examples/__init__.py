"""Files that users take from the package: sample data, Grafana dashboards, alert rules and a script."""

from pathlib import Path

EXAMPLES = Path(__file__).parent
