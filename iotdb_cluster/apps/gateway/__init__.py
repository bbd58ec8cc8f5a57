"""The HTTP gateway for collectors, Grafana, Prometheus and browsers: a separate process, and a client of the nodes."""
