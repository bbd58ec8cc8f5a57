# Alarms on the values of series, from /metrics/series. Adapt them, and name this file under rule_files in prometheus.yml.
# "without (instance)" makes one alarm of those that several gateways would raise.
groups:
  - name: plant
    rules:
      - alert: FreezerTooWarm
        expr: max without (instance) (iotdb_series_value{device=~".*freezer.*", measurement="temperature"}) > -15
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.device }} is at {{ $value }} °C"
      - alert: SensorSilent
        expr: time() - max without (instance) (iotdb_series_time_seconds{measurement="temperature"}) > 600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.device }} has sent no {{ $labels.measurement }} for {{ $value | humanizeDuration }}"
      # Without series, the other rules cannot fire.
      - alert: SeriesMissing
        expr: absent(iotdb_series_time_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No series reach Prometheus: check the cluster, and the path, login and grants of the job"
