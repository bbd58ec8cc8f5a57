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
      # The second part keeps the alarm on when the last point expires.
      - alert: SensorSilent
        expr: >-
          time() - max without (instance) (iotdb_series_time_seconds{measurement="temperature"}) > 600
          or max without (instance) (iotdb_series_empty{measurement="temperature"})
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.device }} has {{ if gt $value 1.0 }}sent no {{ $labels.measurement }} for {{ $value | humanizeDuration }}
            {{- else }}no {{ $labels.measurement }} up to now: it has sent none, or all has expired{{ end }}
      # Keep the rules below. They fire when the rules above cannot see the present values.
      - alert: SensorAhead
        expr: max without (instance) (iotdb_series_ahead_seconds)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.device }} has a {{ $labels.measurement }} that is {{ $value | humanizeDuration }} in the future"
          description: "Correct the clock or the time zone of the device. Then delete the points in the future."
      # A job counts if its name begins with "plant", or if it has reached /metrics/series within a week.
      - alert: SeriesMissing
        expr: >-
          max by (job, path) (iotdb_series_matched) == 0
          or max by (job) (up) == 0 and on (job) (up{job=~"plant.*"} or last_over_time(iotdb_series_matched[1w]))
          or on () absent(iotdb_series_time_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No series reach Prometheus: check the cluster, and the path, login and grants of the job"
      - alert: ScrapeFailed
        expr: up == 0 and on (job) (up{job=~"plant.*"} or last_over_time(iotdb_series_matched[1w]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gives no series to the job {{ $labels.job }}"
          description: "The page Targets of Prometheus has the error."
