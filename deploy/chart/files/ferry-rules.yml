# Alerts for Ferry. docs/operate/alerts.md has a section for each.
#
# The targets need the labels `job: ferry` and `cluster`, and a scrape interval of at most a minute.
# Every node reports all queues, so the rules never add up the values of several nodes.

groups:
  - name: ferry-cluster
    rules:
      # Followers count too, so that a leader that Prometheus cannot reach is only a lost node.
      - alert: FerryNoLeader
        expr: max by (cluster) (ferry_ready) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader, and accepts no writes.
          manual: docs/operate/alerts.md#ferrynoleader

      # The range keeps a cluster whose targets have disappeared.
      - alert: FerryClusterUnreachable
        expr: |
          group by (cluster) (last_over_time(up{job="ferry"}[6h]))
          unless on (cluster) up{job="ferry"} == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Prometheus reaches no node of cluster {{ $labels.cluster }}.
          manual: docs/operate/alerts.md#ferryclusterunreachable

      - alert: FerryNoTargets
        expr: absent(up{job="ferry"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Prometheus has no targets with the label job="ferry".
          manual: docs/operate/alerts.md#ferrynotargets

      - alert: FerryRequestsFail
        expr: |
          sum by (cluster) (
            rate(ferry_http_requests_total{route=~"/v1/.*|sqs", status=~"5.."}[5m])
            or rate(ferry_http_combined_writes_total{status=~"5.."}[5m])
          ) / sum by (cluster) (
            rate(ferry_http_requests_total{route=~"/v1/.*|sqs"}[5m])
            or rate(ferry_http_combined_writes_total[5m])
          ) > 0.05
          unless on (cluster)
            ALERTS{alertname=~"FerryNoLeader|FerryDiskFull|FerryMemoryFull", alertstate="firing"}
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: More than 5 % of the requests to cluster {{ $labels.cluster }} fail.
          manual: docs/operate/alerts.md#ferryrequestsfail

      # A rolling restart needs up to one election for each node.
      - alert: FerryLeaderChangesOften
        expr: |
          max by (cluster) (changes(ferry_raft_term[30m])) > 10
          and on (cluster) ferry_ready == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Cluster {{ $labels.cluster }} had more than 10 elections in 30 minutes.
          manual: docs/operate/alerts.md#ferryleaderchangesoften

  - name: ferry-nodes
    rules:
      - alert: FerryNodeDown
        expr: |
          up{job="ferry"} == 0
          and on (cluster) up{job="ferry"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot reach node {{ $labels.instance }} of cluster {{ $labels.cluster }}.
          manual: docs/operate/alerts.md#ferrynodedown

      - alert: FerryNodeNotReady
        expr: |
          ferry_ready == 0
          and on (cluster) ferry_ready == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of cluster {{ $labels.cluster }} does not follow the leader.
          manual: docs/operate/alerts.md#ferrynodenotready

      - alert: FerryNodeNotScraped
        expr: |
          max by (cluster) (ferry_raft_members and on (cluster, instance) ferry_ready == 1)
            > count by (cluster) (up{job="ferry"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Cluster {{ $labels.cluster }} has more members than Prometheus has targets.
          manual: docs/operate/alerts.md#ferrynodenotscraped

      - alert: FerryNodeRestartsOften
        expr: resets(ferry_uptime_seconds[30m]) > 3
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of cluster {{ $labels.cluster }} restarts again and again.
          manual: docs/operate/alerts.md#ferrynoderestartsoften

      - alert: FerryDiskFull
        expr: ferry_disk_free_bytes < ferry_disk_free_min_bytes
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Cluster {{ $labels.cluster }} rejects tasks, because the disk of {{ $labels.instance }} is full.
          manual: docs/operate/alerts.md#ferrydiskfull

      - alert: FerryDiskLow
        expr: |
          ferry_disk_free_bytes < 0.1 * ferry_disk_size_bytes
          or ferry_disk_free_bytes < 2 * ferry_disk_free_min_bytes
          or ferry_disk_free_bytes < 1.25 * ferry_disk_state_bytes + ferry_disk_free_min_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of cluster {{ $labels.cluster }} has little free disk space.
          manual: docs/operate/alerts.md#ferrydisklow

      - alert: FerryMemoryFull
        expr: ferry_memory_free_bytes < ferry_memory_free_min_bytes
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Cluster {{ $labels.cluster }} rejects tasks, because the memory of {{ $labels.instance }} is full.
          manual: docs/operate/alerts.md#ferrymemoryfull

      - alert: FerryMemoryLow
        expr: ferry_memory_free_bytes < 2 * ferry_memory_free_min_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of cluster {{ $labels.cluster }} has little free memory.
          manual: docs/operate/alerts.md#ferrymemorylow

      # One client may use only half of each limit.
      - alert: FerryManyConnections
        expr: |
          ferry_http_connections > 0.4 * ferry_http_connections_max
          or ferry_waiters > 0.4 * ferry_waiters_max
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.instance }} of cluster {{ $labels.cluster }} may soon reject clients.
          manual: docs/operate/alerts.md#ferrymanyconnections

      - alert: FerryClusterTimeWrong
        expr: max by (cluster) (abs(ferry_time_ahead_seconds) and on (cluster, instance) ferry_ready == 1) > 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The time of cluster {{ $labels.cluster }} differs from the clocks of a majority.
          manual: docs/operate/alerts.md#ferryclustertimewrong

      - alert: FerryNodeClockWrong
        expr: |
          abs(ferry_clock_ahead_seconds) > 2
          and on (cluster, instance) ferry_ready == 1
          unless on (cluster) ALERTS{alertname="FerryClusterTimeWrong", alertstate="firing"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The clock of node {{ $labels.instance }} differs from the time of cluster {{ $labels.cluster }}.
          manual: docs/operate/alerts.md#ferrynodeclockwrong

  - name: ferry-queues
    rules:
      # A node that is not ready has old numbers.
      - record: queue:ferry_queue_tasks:max
        expr: |
          max by (cluster, queue, state) (
            ferry_queue_tasks and on (cluster, instance) ferry_ready == 1
          )

      # The number of dead tasks shows deaths across restarts, and the counter shows those that were
      # deleted at once. Both may begin above 0 in a new queue. The counter of a node that has just
      # started is ignored, because the node counts old events again while it replays its log.
      - alert: FerryTasksDied
        expr: |
          group by (cluster, queue) (
            queue:ferry_queue_tasks:max{state="dead"} > (
              last_over_time(queue:ferry_queue_tasks:max{state="dead"}[6h] offset 15m)
              or 0 * queue:ferry_queue_tasks:max{state="dead"}
            )
            or (
              increase(ferry_queue_dead_total[15m]) > 0
              or (ferry_queue_dead_total > 0 unless ferry_queue_dead_total offset 15m)
            )
            and on (cluster, instance) resets(ferry_uptime_seconds[20m]) == 0
            and on (cluster, instance) ferry_ready offset 15m == 1
          )
        labels:
          severity: warning
        annotations:
          summary: Tasks died in queue {{ $labels.queue }} of cluster {{ $labels.cluster }}.
          manual: docs/operate/alerts.md#ferrytasksdied

      # The median ignores a node that is cut off or catches up.
      - alert: FerryAttemptsFail
        expr: |
          quantile by (cluster, queue) (0.5, rate(ferry_queue_failed_total[10m]))
            > quantile by (cluster, queue) (0.5, rate(ferry_queue_completed_total[10m])) / 3
          and quantile by (cluster, queue) (0.5, increase(ferry_queue_failed_total[10m])) >= 10
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: More than 25 % of the attempts in queue {{ $labels.queue }} of cluster {{ $labels.cluster }} fail.
          manual: docs/operate/alerts.md#ferryattemptsfail

      # The age of the oldest ready task would be wrong here, because it includes the task's delay.
      - alert: FerryQueueBacklog
        expr: |
          sum by (cluster, queue) (queue:ferry_queue_tasks:max{state="ready"})
            > quantile by (cluster, queue) (0.5, increase(ferry_queue_started_total[15m]))
          unless on (cluster, queue) (
            ferry_queue_paused == 1 and on (cluster, instance) ferry_ready == 1
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Tasks wait for more than 15 minutes in queue {{ $labels.queue }} of cluster {{ $labels.cluster }}.
          manual: docs/operate/alerts.md#ferryqueuebacklog

      - alert: FerryQueueNearlyFull
        expr: |
          sum by (cluster, queue) (
            queue:ferry_queue_tasks:max{state=~"scheduled|blocked|ready|leased|retrying"}
          ) > 0.9 * max by (cluster, queue) (ferry_queue_tasks_max)
          or group by (cluster, queue) (
            ferry_queue_bytes > 0.9 * ferry_queue_bytes_max and on (cluster, instance) ferry_ready == 1
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Queue {{ $labels.queue }} of cluster {{ $labels.cluster }} is above 90 % of its maximum size.
          manual: docs/operate/alerts.md#ferryqueuenearlyfull

      - alert: FerryQueuesLeftOut
        expr: min by (cluster) (ferry_queues_left_out) > 0
        for: 1h
        labels:
          severity: info
        annotations:
          summary: Some queues of cluster {{ $labels.cluster }} have no metrics and no alerts.
          manual: docs/operate/alerts.md#ferryqueuesleftout

      - alert: FerrySchedulesLate
        expr: min by (cluster) (ferry_schedule_overdue_seconds and on (cluster, instance) ferry_ready == 1) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Schedules of cluster {{ $labels.cluster }} do not fire on time.
          manual: docs/operate/alerts.md#ferryscheduleslate

      - alert: FerryResponsesEvicted
        expr: quantile by (cluster) (0.5, increase(ferry_idempotency_answers_evicted_total[15m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A late retry in cluster {{ $labels.cluster }} may take effect twice.
          manual: docs/operate/alerts.md#ferryresponsesevicted

      - alert: FerryUniqueKeysEvicted
        expr: quantile by (cluster) (0.5, increase(ferry_held_unique_keys_evicted_total[15m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Cluster {{ $labels.cluster }} may accept duplicates of tasks and FIFO messages.
          manual: docs/operate/alerts.md#ferryuniquekeysevicted

      - alert: FerryArchiveCut
        expr: max by (cluster) (delta(ferry_archive_complete_since_seconds[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: A full disk in cluster {{ $labels.cluster }} removes finished tasks early.
          manual: docs/operate/alerts.md#ferryarchivecut

  - name: ferry-upkeep
    rules:
      # Twice the interval of deploy/ferry-backup.timer.
      - alert: FerryBackupOld
        expr: time() - (max by (cluster) (ferry_last_backup_at_seconds) > 0) > 2 * 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The last backup of cluster {{ $labels.cluster }} is older than 2 hours.
          manual: docs/operate/alerts.md#ferrybackupold

      - alert: FerryNoBackup
        expr: max by (cluster) (ferry_last_backup_at_seconds) == 0
        for: 1d
        labels:
          severity: info
        annotations:
          summary: Cluster {{ $labels.cluster }} has never been backed up.
          manual: docs/operate/alerts.md#ferrynobackup

      - alert: FerryCertificateExpires
        expr: min by (cluster) (ferry_certificate_expires_at_seconds) - time() < 30 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: A certificate of cluster {{ $labels.cluster }} expires within 30 days.
          manual: docs/operate/alerts.md#ferrycertificateexpires

      - alert: FerryCertificateExpires
        expr: min by (cluster) (ferry_certificate_expires_at_seconds) - time() < 3 * 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A certificate of cluster {{ $labels.cluster }} expires within 3 days.
          manual: docs/operate/alerts.md#ferrycertificateexpires

      - alert: FerryUnprotected
        expr: max by (cluster) (ferry_plaintext_allowed + ferry_anonymous_allowed) > 0
        for: 15m
        labels:
          severity: info
        annotations:
          summary: Cluster {{ $labels.cluster }} accepts requests without TLS or without an API key.
          manual: docs/operate/alerts.md#ferryunprotected
