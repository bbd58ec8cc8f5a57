rule_files: [../../iotdb_cluster/examples/alarms.yml]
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
