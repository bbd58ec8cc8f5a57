rule_files: [../../iotdb_cluster/examples/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy node raises nothing
    interval: 1m
    input_series:
      - {series: 'up{job="iotdb-cluster", instance="a"}', values: 1x60}
      - {series: 'iotdb_up{instance="a"}', values: 1x60}
      - {series: 'iotdb_quorum_seconds{instance="a"}', values: 0.001x60}
      - {series: 'iotdb_has_leader{instance="a", group="meta"}', values: 1x60}
      - {series: 'iotdb_term{instance="a", group="meta"}', values: 7x60}
      - {series: 'iotdb_disk_free_bytes{instance="a"}', values: 5000000000x60}
      - {series: 'iotdb_disk_reserve_bytes{instance="a"}', values: 500000000x60}
    alert_rule_test:
      - {eval_time: 30m, alertname: NodeDown, exp_alerts: []}
      - {eval_time: 30m, alertname: NoMajority, exp_alerts: []}
      - {eval_time: 30m, alertname: GroupWithoutLeader, exp_alerts: []}
      - {eval_time: 30m, alertname: ManyElections, exp_alerts: []}
      - {eval_time: 30m, alertname: DiskFull, exp_alerts: []}
      - {eval_time: 59m, alertname: DiskFullSoon, exp_alerts: []}

  - name: a node that is gone, and one that is alone
    interval: 1m
    input_series:
      - {series: 'iotdb_up{instance="a"}', values: 1x5 0x10}
      - {series: 'iotdb_up{instance="b"}', values: 1x20}
      - {series: 'iotdb_quorum_seconds{instance="b"}', values: 0.001x5 _x10}
      - {series: 'iotdb_quorum_seconds{instance="a"}', values: 0.001x20}
      - {series: 'iotdb_has_leader{instance="b", group="data 7"}', values: 1x5 0x10}
    alert_rule_test:
      - eval_time: 13m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: a does not answer
              description: Start the node again. Of three nodes two must run, else nothing is written.
      - eval_time: 13m
        alertname: NoMajority
        exp_alerts:
          - exp_labels: {severity: critical, instance: b}
            exp_annotations:
              summary: b reaches no majority of the nodes
              description: Nothing is written or read at level strong. 'iotdb-cluster status' names the nodes that are missing.
      - eval_time: 13m
        alertname: GroupWithoutLeader
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, group: data 7}
            exp_annotations:
              summary: the group data 7 has no leader
              description: Its series are neither written nor read until a majority of its members runs.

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
      - expr: ALERTS{alertstate="firing", alertname="DiskFull"}
        eval_time: 9h
        exp_samples:
          - {labels: 'ALERTS{alertname="DiskFull", alertstate="firing", instance="a", severity="critical"}', value: 1}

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

  - name: a certificate with less than 30 days left
    interval: 1m
    input_series:
      - {series: 'iotdb_certificate_expiry_days{instance="a"}', values: 31x9 29x9}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 5m, exp_samples: []}
      - expr: ALERTS
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="CertificateExpiresSoon", alertstate="firing", instance="a", severity="warning"}', value: 1}
