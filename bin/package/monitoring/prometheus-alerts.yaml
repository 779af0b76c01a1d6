# Alert rules for Prometheus. Scrape each cluster as one job whose name begins with "pyralog".
groups:
  - name: pyralog
    rules:
      - alert: PyralogNodeDown
        expr: min by (job, node) (pyralog_node_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} does not answer another node."
          description: "Start it again. If it is lost, see `pyralog node replace --help`."
      - alert: PyralogNotScraped
        expr: up{job=~"pyralog.*"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot read the metrics of {{ $labels.instance }}."
          description: "Check the node, and the login that Prometheus uses."
      - alert: PyralogNotReady
        expr: pyralog_ready == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready."
          description: "Its path /readyz names the cause."
      - alert: PyralogPartitionsWithoutLeader
        expr: max by (job) (pyralog_partitions_without_leader) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions can be neither written nor read."
          description: "Start the nodes that `pyralog status` names."
      - alert: PyralogWritesRefused
        expr: sum by (job) (pyralog_partitions_below_min_in_sync) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions refuse writes with acks=all."
          description: "Start the nodes that `pyralog status` names."
      - alert: PyralogLastCopy
        expr: pyralog_partitions_one_copy_in_sync > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has the only complete copy of {{ $value }} partitions."
          description: "Do not stop this node. Start the others."
      - alert: PyralogCopiesMissing
        expr: sum by (job) (pyralog_partitions_under_replicated) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions lack a copy."
          description: "`pyralog status` names the cause."
      - alert: PyralogDiskFull
        expr: pyralog_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A disk of {{ $labels.instance }} is full."
          description: "Make room, or lower the retention of a log. See docs/disk-full.md."
      - alert: PyralogDiskFillsUp
        expr: predict_linear(pyralog_disk_free_bytes[1h], 6 * 3600) < 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk with {{ $labels.path }} on {{ $labels.instance }} will be full within six hours."
          description: "Lower the retention of a log, or add a Pyramid."
      - alert: PyralogDataDamaged
        expr: pyralog_partitions_damaged > 0 or increase(pyralog_scrub_damages_total[1h]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has found damaged records."
          description: "Read its log. See docs/faults.md."
      - alert: PyralogBackupFails
        expr: pyralog_tier_errors > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot upload to the bucket."
          description: "`pyralog backup status` names the cause."
      - alert: PyralogUnreadRecordsRemoved
        expr: max without (instance) (pyralog_consumer_group_expired_total) > 0 unless max without (instance) (pyralog_consumer_group_expired_total) <= max without (instance) (max_over_time(pyralog_consumer_group_expired_total[1h] offset 1d))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The log {{ $labels.log }} may have removed records that the group {{ $labels.group }} had not read."
          description: "`pyralog group describe` gives an upper bound. Add consumers, or keep the records longer."
      - alert: PyralogGroupsNotMeasured
        expr: pyralog_consumer_group_lag_complete == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not report the lag and the losses of all its groups."
          description: "The table sys.group_offsets has all of them. Delete the groups that are not needed."
      - alert: PyralogTriggerStopped
        expr: pyralog_trigger_stopped > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The trigger {{ $labels.trigger }} has stopped at a record."
          description: "The table sys.triggers has its error."
      - alert: PyralogTransactionHangs
        expr: pyralog_transaction_oldest_seconds > 1200
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A transaction has been open for more than 20 minutes."
          description: "Find it in the table sys.transactions."
      - alert: PyralogActorRestarts
        expr: increase(pyralog_actor_restarts_total[15m]) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.path }} keeps restarting on {{ $labels.instance }}."
          description: "`pyralog actors` shows its last error."
      - alert: PyralogCertificateEnds
        expr: pyralog_tls_certificate_expiry_seconds - time() < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends within two weeks."
          description: "Replace its tls_cert_file and tls_key_file."
