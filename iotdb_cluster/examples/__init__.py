"""Files that users take from the package: sample data, Grafana dashboards and alert rules."""

from pathlib import Path

EXAMPLES = Path(__file__).parent
