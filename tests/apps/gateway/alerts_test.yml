rule_files: [../../../iotdb_cluster/examples/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy node raises nothing
    interval: 1m
    input_series:
      - {series: 'up{job="iotdb-cluster", instance="a"}', values: 1x60}
      - {series: 'iotdb_up{instance="a"}', values: 1x60}
      - {series: 'iotdb_problems{instance="a", severity="fault"}', values: 0x60}
      - {series: 'iotdb_problems{instance="a", severity="warning"}', values: 0x60}
      - {series: 'iotdb_term{instance="a", group="meta"}', values: 7x60}
      - {series: 'iotdb_disk_free_bytes{instance="a"}', values: 5000000000x60}
      - {series: 'iotdb_disk_reserve_bytes{instance="a"}', values: 500000000x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 59m, exp_samples: []}

  - name: a node that is gone
    interval: 1m
    input_series:
      - {series: 'iotdb_up{instance="a"}', values: 1x5 0x10}
      - {series: 'iotdb_up{instance="b"}', values: 1x20}
    alert_rule_test:
      - eval_time: 13m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: a does not answer
              description: The node or its gateway is down; 'iotdb-cluster status' says which. Of three nodes two must run, else nothing is written.

  - name: a fault that two gateways report is one alert, and ends with the fault
    interval: 1m
    input_series:
      - series: 'iotdb_problem{job="j", instance="b", severity="fault", kind="node_of_other_cluster", subject="node a:9003"}'
        values: _x5 1x5 stale
      - series: 'iotdb_problem{job="j", instance="c", severity="fault", kind="node_of_other_cluster", subject="node a:9003"}'
        values: _x5 1x5 stale
    alert_rule_test:
      - {eval_time: 5m, alertname: ClusterFault, exp_alerts: []}
      - eval_time: 6m
        alertname: ClusterFault
        exp_alerts:
          - exp_labels: {job: j, severity: critical, kind: node_of_other_cluster, subject: "node a:9003"}
            exp_annotations:
              summary: "node a:9003: node_of_other_cluster"
              description: "'iotdb-cluster status' and the console name the cause and the remedy."
      - {eval_time: 12m, alertname: ClusterFault, exp_alerts: []}

  - name: a quick restart and a quick upgrade raise nothing, but a warning that stays does
    interval: 1m
    input_series:
      - {series: 'iotdb_problem{job="j", instance="a", severity="fault", kind="node_silent", subject="node b:9003"}', values: 1 stale}
      - {series: 'iotdb_problem{job="j", instance="a", severity="warning", kind="upgrade_incomplete", subject="cluster"}', values: 1x10 stale}
      - {series: 'iotdb_problem{job="j", instance="a", severity="warning", kind="disk_low", subject="node a:9003"}', values: 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: ALERTS
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="ClusterWarning", alertstate="firing", job="j", kind="disk_low", severity="warning", subject="node a:9003"}'
            value: 1

  - name: elections, errors and durations
    interval: 1m
    input_series:
      - {series: 'iotdb_term{instance="a", group="meta"}', values: 1+1x30}
      - {series: 'iotdb_calls_refused_total{instance="a", service="ClientExtension", code="701"}', values: 0+1x30}
      - {series: 'iotdb_log_sync_seconds_bucket{instance="a", le="0.5"}', values: 0+50x30}
      - {series: 'iotdb_log_sync_seconds_bucket{instance="a", le="1.0"}', values: 0+100x30}
      - {series: 'iotdb_log_sync_seconds_bucket{instance="a", le="+Inf"}', values: 0+100x30}
      - {series: 'iotdb_peer_round_trip_seconds_bucket{instance="a", peer="7", le="0.1"}', values: 0+50x30}
      - {series: 'iotdb_peer_round_trip_seconds_bucket{instance="a", peer="7", le="0.25"}', values: 0+100x30}
      - {series: 'iotdb_peer_round_trip_seconds_bucket{instance="a", peer="7", le="+Inf"}', values: 0+100x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="ManyElections"}', value: 1}
          - {labels: '{alertname="UnknownOutcomes"}', value: 1}
          - {labels: '{alertname="SlowLogSync"}', value: 1}
          - {labels: '{alertname="SlowNetwork"}', value: 1}

  - name: writes that fail within one scrape, so that their counters appear with all of them
    interval: 1m
    input_series:
      - {series: 'iotdb_calls_refused_total{instance="a", service="IClientRPCService", method="insertRecord", code="701"}', values: _x20 6x30}
      - {series: 'iotdb_calls_refused_total{instance="a", service="ClientExtension", method="insertBlocks", code="602"}', values: _x20 6x30}
      - {series: 'iotdb_http_refused_total{instance="a", path="/write", status="503"}', values: _x20 7x30}
      - {series: 'iotdb_http_refused_total{instance="a", path="/rest/v2/query", status="200"}', values: _x20 7x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="UnknownOutcomes"}', value: 1}
          - {labels: '{alertname="WritesRefused"}', value: 1}
          - {labels: '{alertname="HttpWritesRefused"}', value: 1}
      - expr: ALERTS
        eval_time: 45m
        exp_samples: []

  - name: guessed passwords, and a few typing errors
    interval: 1m
    input_series:
      - {series: 'iotdb_calls_refused_total{instance="a", service="ClientExtension", method="openSession", code="600"}', values: 0+60x30}
      - {series: 'iotdb_calls_refused_total{instance="b", service="ClientExtension", method="openSession", code="600"}', values: _x20 3x10}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="FailedLogins", alertstate="firing", instance="a", severity="warning"}', value: 1}

  - name: a disk that fills up
    interval: 1m
    input_series:
      - {series: 'iotdb_disk_free_bytes{instance="a"}', values: 1000000000-1000000x700}
      - {series: 'iotdb_disk_reserve_bytes{instance="a"}', values: 500000000x700}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7h
        exp_samples:
          - {labels: 'ALERTS{alertname="DiskFullSoon", alertstate="firing", instance="a", severity="warning"}', value: 1}

  - name: a backup that has not run for more than a day
    interval: 1m
    input_series:
      - {series: 'iotdb_backup_age_seconds{job="j", instance="a"}', values: 93000+60x20}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 5m, exp_samples: []}
      - expr: ALERTS
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="BackupTooOld", alertstate="firing", job="j", severity="warning"}', value: 1}
