# Alert rules for the gateways' /metrics. Name this file under rule_files in prometheus.yml.
groups:
  - name: iotdb-cluster
    rules:
      - alert: NodeDown
        expr: up{job="iotdb-cluster"} == 0 or iotdb_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The node or its gateway is down; 'iotdb-cluster status' says which. Of three nodes two must run, else nothing is written."
      # These two cover every problem that 'iotdb-cluster status' lists. Each gateway reports those of the whole cluster.
      - alert: ClusterFault
        expr: max by (job, kind, subject) (iotdb_problem{severity="fault"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }}: {{ $labels.kind }}"
          description: "'iotdb-cluster status' and the console name the cause and the remedy."
      - alert: ClusterWarning
        expr: max by (job, kind, subject) (iotdb_problem{severity="warning"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }}: {{ $labels.kind }}"
          description: "'iotdb-cluster status' and the console name the cause and the remedy."
      # The other rules judge trends and rates, or depend on your own schedule.
      - alert: ManyElections
        expr: max by (group) (changes(iotdb_term[15m])) >= 4
        labels: {severity: warning}
        annotations:
          summary: "the group {{ $labels.group }} elected {{ $value }} leaders in 15 minutes"
          description: "The network or a disk is slow: look at iotdb_peer_round_trip_seconds and iotdb_log_sync_seconds."
      # A counter appears with its first count, which increase() would miss. So a new counter counts in full.
      - alert: UnknownOutcomes
        expr: >-
          sum by (instance) (
            (iotdb_calls_refused_total{service=~"ClientExtension|IClientRPCService", code="701"}
              unless iotdb_calls_refused_total offset 15m)
            or increase(iotdb_calls_refused_total{service=~"ClientExtension|IClientRPCService", code="701"}[15m])
          ) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} calls at {{ $labels.instance }} were not answered in time"
          description: "The writes among them may have taken effect or not."
      - alert: WritesRefused
        expr: >-
          sum by (instance) (
            (iotdb_calls_refused_total{method=~"insert.*", code!="701"} unless iotdb_calls_refused_total offset 15m)
            or increase(iotdb_calls_refused_total{method=~"insert.*", code!="701"}[15m])
          ) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refused {{ $value | humanize }} writes, wholly or in part"
          description: "The clients were told why. The label code of iotdb_calls_refused_total has the kind of error."
      - alert: HttpWritesRefused
        expr: >-
          sum by (instance, status) (
            (iotdb_http_refused_total{path=~".*(write|insert).*"} unless iotdb_http_refused_total offset 15m)
            or increase(iotdb_http_refused_total{path=~".*(write|insert).*"}[15m])
          ) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refused {{ $value | humanize }} HTTP writes with the status {{ $labels.status }}"
          description: "Collectors send a batch again after 503, and drop it after most other errors. Their logs say why."
      - alert: FailedLogins
        expr: >-
          sum by (instance) (
            (iotdb_calls_refused_total{method="openSession", code="600"} unless iotdb_calls_refused_total offset 15m)
            or increase(iotdb_calls_refused_total{method="openSession", code="600"}[15m])
          ) > 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins failed at {{ $labels.instance }}"
          description: "Somebody guesses passwords, or a client has an old one. The lines login_failed in the node's log name user and address."
      - alert: SlowLogSync
        expr: histogram_quantile(0.99, rate(iotdb_log_sync_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 % of the log's syncs at {{ $labels.instance }} take over {{ $value | humanizeDuration }}"
          description: "Every write waits for them. Give raft/ a faster disk, or one of its own."
      - alert: SlowNetwork
        expr: histogram_quantile(0.99, rate(iotdb_peer_round_trip_seconds_bucket[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.peer }} answers {{ $labels.instance }} late"
          description: "1 % of the heartbeats take over {{ $value | humanizeDuration }}."
      - alert: DiskFullSoon
        expr: predict_linear(iotdb_disk_free_bytes[6h], 86400) < iotdb_disk_reserve_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is full within a day"
          description: "Add a node or a larger disk, or let old data expire with SET TTL."
      - alert: ContinuousQueryLags
        expr: min by (job, query) (iotdb_continuous_query_lag_seconds) > 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the continuous query {{ $labels.query }} is {{ $value | humanizeDuration }} behind"
          description: "SHOW CONTINUOUS QUERIES has its last error. Expiry waits for it, but only for ttl_max_wait_s."
      - alert: BackupTooOld
        expr: min by (job) (iotdb_backup_age_seconds) > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: "the last backup is {{ $value | humanizeDuration }} old"
          description: "Run iotdb-cluster backup, and see why its timer has not."
