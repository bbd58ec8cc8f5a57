"""The REST interface of Apache IoTDB, and the calls of its Grafana plugin."""
