rule_files: [../../../iotdb_cluster/examples/alarms.yml]
evaluation_interval: 1m
tests:
  - name: a freezer that stays warm raises one alarm through two gateways, and an open door raises none
    interval: 1m
    input_series:
      - series: iotdb_series_value{instance="a", device="root.plant.freezer1", measurement="temperature"}
        values: -18 -10 -10 -18 -18 -12+0x10
      - series: iotdb_series_value{instance="b", device="root.plant.freezer1", measurement="temperature"}
        values: -18 -10 -10 -18 -18 -12+0x10
      - series: iotdb_series_value{instance="a", device="root.plant.kiln", measurement="temperature"}
        values: 800+0x15
    alert_rule_test:
      - {eval_time: 9m, alertname: FreezerTooWarm, exp_alerts: []}
      - eval_time: 10m
        alertname: FreezerTooWarm
        exp_alerts:
          - exp_labels: {severity: critical, device: root.plant.freezer1, measurement: temperature}
            exp_annotations: {summary: root.plant.freezer1 is at -12 °C}
  - name: a sensor falls silent
    interval: 1m
    input_series:
      - series: iotdb_series_time_seconds{instance="a", device="root.plant.freezer1", measurement="temperature"}
        values: 0 60 120+0x20
    alert_rule_test:
      - {eval_time: 12m, alertname: SensorSilent, exp_alerts: []}
      - {eval_time: 20m, alertname: SeriesMissing, exp_alerts: []}
      - eval_time: 13m
        alertname: SensorSilent
        exp_alerts:
          - exp_labels: {severity: critical, device: root.plant.freezer1, measurement: temperature}
            exp_annotations: {summary: root.plant.freezer1 has sent no temperature for 11m 0s}
      - eval_time: 40m
        alertname: SeriesMissing
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No series reach Prometheus: check the cluster, and the path, login and grants of the job"}
  - name: the alarm of a silent sensor goes on when its last point expires
    interval: 1m
    input_series:
      - series: iotdb_series_time_seconds{instance="a", device="root.plant.freezer1", measurement="temperature"}
        values: 0x14 stale
      - series: iotdb_series_empty{instance="a", device="root.plant.freezer1", measurement="temperature"}
        values: _x15 1x10
    alert_rule_test:
      - eval_time: 15m
        alertname: SensorSilent
        exp_alerts:
          - exp_labels: {severity: critical, device: root.plant.freezer1, measurement: temperature}
            exp_annotations: {summary: "root.plant.freezer1 has no temperature up to now: it has sent none, or all has expired"}
  - name: a sensor is ahead of the clock
    interval: 1m
    input_series:
      - series: iotdb_series_ahead_seconds{instance="a", device="root.plant.freezer1", measurement="temperature"}
        values: 3600x5
      - series: iotdb_series_ahead_seconds{instance="b", device="root.plant.freezer1", measurement="temperature"}
        values: 3599x5
    alert_rule_test:
      - eval_time: 1m
        alertname: SensorAhead
        exp_alerts:
          - exp_labels: {severity: critical, device: root.plant.freezer1, measurement: temperature}
            exp_annotations:
              summary: root.plant.freezer1 has a temperature that is 1h 0m 0s in the future
              description: Correct the clock or the time zone of the device. Then delete the points in the future.
  - name: one of several scrapes fails or finds nothing, while the others work
    interval: 1m
    input_series:
      - {series: 'iotdb_series_time_seconds{job="plant", instance="a"}', values: 0+60x20}
      - {series: 'iotdb_series_matched{job="plant", instance="a", path="root.plant.**"}', values: 1x20}
      - {series: 'iotdb_series_matched{job="plant", instance="a", path="root.misspelled.**"}', values: 0x20}
      - {series: 'up{job="plant", instance="a"}', values: 1x20}
      - {series: 'up{job="plant", instance="b"}', values: 0x20}
      - {series: 'up{job="plant-never-worked", instance="a"}', values: 0x20}
      - {series: 'iotdb_series_matched{job="cellar", instance="a", path="root.cellar.**"}', values: 1 stale}
      - {series: 'up{job="cellar", instance="a"}', values: 1 0x20}
      - {series: 'up{job="web-server", instance="c"}', values: 0x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, job, instance, path) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {value: 1, labels: '{alertname="SeriesMissing", job="plant", path="root.misspelled.**"}'}
          - {value: 1, labels: '{alertname="SeriesMissing", job="plant-never-worked"}'}
          - {value: 1, labels: '{alertname="SeriesMissing", job="cellar"}'}
          - {value: 1, labels: '{alertname="ScrapeFailed", job="plant", instance="b"}'}
          - {value: 1, labels: '{alertname="ScrapeFailed", job="plant-never-worked", instance="a"}'}
          - {value: 1, labels: '{alertname="ScrapeFailed", job="cellar", instance="a"}'}
