# Alert rules for Prometheus. docs/monitoring.md tells how to load them; alerts_test.yml shows when each fires.
groups:
  - name: millrace
    rules:
      - alert: MillraceDown
        expr: up{job="millrace"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: See the broker's log and 'millrace status'.

      - alert: MillraceRestarts
        expr: changes(process_start_time_seconds{job="millrace"}[15m]) >= 2
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 15 minutes"
          description: The broker's log tells why it stopped.

      - alert: MillraceMemoryAlarm
        expr: rabbitmq_alarms_memory_used_watermark{job="millrace"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on memory: publishers are blocked"
          description: Have consumers ack what they hold, or raise --memory-limit.

      - alert: MillraceDiskAlarm
        expr: rabbitmq_alarms_free_disk_space_watermark{job="millrace"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space: publishers are blocked"
          description: Consume or purge what waits, lower --retain-bytes, or make room on the disk.

      - alert: MillraceDiskFills
        # A follower reports no limit, so 0 stands in for it.
        expr: >-
          predict_linear(rabbitmq_disk_space_available_bytes{job="millrace"}[1h], 4 * 3600)
          < (rabbitmq_disk_space_available_limit_bytes{job="millrace"} or 0 * rabbitmq_disk_space_available_bytes{job="millrace"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will run out of disk space within 4 hours"
          description: The dashboard of the log shows which queues keep most of it.

      - alert: MillraceFileDescriptorsLow
        expr: rabbitmq_process_open_fds{job="millrace"} / rabbitmq_process_max_fds{job="millrace"} > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: Raise the limit of the process (LimitNOFILE in systemd), or find clients that leave connections open.

      - alert: MillraceSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, job, le) (rate(millrace_log_fdatasync_duration_seconds_bucket{job="millrace"}[5m]))) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An fdatasync of {{ $labels.instance }} takes up to {{ $value | humanizeDuration }}"
          description: Confirms wait as long. Look for others that use the disk.

      - alert: MillraceUnsynced
        expr: millrace_log_unsynced_age_seconds{job="millrace"} > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not synced its log for {{ $value | humanizeDuration }}"
          description: The disk does not answer, or hardly. Publishers get no confirms.

      - alert: MillraceCheckpointsFail
        expr: millrace_checkpoint_lag_seconds{job="millrace"} > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has written no checkpoint for {{ $value | humanizeDuration }}"
          description: Until it does, the log grows and a restart takes longer. The broker's log tells why.

      - alert: MillraceDamagedRecords
        expr: millrace_log_damaged_records{job="millrace"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found {{ $value }} damaged records when it started"
          description: See 'millrace log verify', and check the disk.

      - alert: MillraceQueueWithoutConsumers
        expr: millrace_queue_messages{job="millrace"} > 1000 and millrace_queue_consumers{job="millrace"} == 0 and deriv(millrace_queue_messages{job="millrace"}[10m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} has {{ $value }} messages, gets more, and nobody consumes"
          description: Start a consumer. If nobody needs the messages, unbind the queue or give it a time to live.

      - alert: MillraceConsumersTooSlow
        expr: millrace_queue_messages{job="millrace"} > 10000 and millrace_queue_consumers{job="millrace"} > 0 and deriv(millrace_queue_messages{job="millrace"}[10m]) > 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} has {{ $value }} messages and grows"
          description: Start more consumers, or raise their prefetch.

      - alert: MillraceMessageStuck
        expr: millrace_queue_oldest_message_age_seconds{job="millrace"} > 3600 and millrace_queue_messages_unacked{job="millrace"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A message in {{ $labels.queue }} in {{ $labels.vhost }} is {{ $value | humanizeDuration }} old, and consumers are at work"
          description: "'millrace queue show' tells who holds it. The log is kept from this message on."

      - alert: MillraceUnroutable
        expr: rate(rabbitmq_global_messages_unroutable_dropped_total{job="millrace"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops {{ $value | humanize }} messages a second that reach no queue"
          description: "'millrace attention' names their exchange and key."

      - alert: MillraceLoginsRefused
        expr: rate(rabbitmq_auth_attempts_failed_total{job="millrace"}[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} logins a second"
          description: A program has a wrong password, or somebody guesses. The broker's log has the addresses.

      - alert: MillraceConnectionChurn
        expr: rate(rabbitmq_connections_opened_total{job="millrace"}[5m]) > 20
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets {{ $value | humanize }} new connections a second"
          description: A program connects for each message. It should keep its connection open.

  # A single node has none of these metrics. Only the leader reports those of members.
  - name: millrace-cluster
    rules:
      - alert: MillraceNoLeader
        expr: millrace_cluster_has_leader{job="millrace"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader, and serves no clients"
          description: Start the other nodes, or repair the network. 'millrace cluster status' on this node says what it waits for.

      - alert: MillraceNoRedundancy
        expr: millrace_cluster_may_fail{job="millrace"} == 0 and on (job, instance) millrace_cluster_role{job="millrace",role="leader"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The cluster that {{ $labels.instance }} leads stops if it loses one more node"
          description: Restart no node until another is up and has caught up. See 'millrace cluster status'.

      - alert: MillraceNodeDown
        expr: millrace_cluster_member_up{job="millrace"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} does not answer its leader"
          description: Start it, or check the network. If its disk is lost, start it with an empty data folder.

      - alert: MillraceNodeLagging
        expr: millrace_cluster_member_caught_up{job="millrace"} == 0 and millrace_cluster_member_up{job="millrace"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} does not catch up with its leader"
          description: Check its disk and its network.

      - alert: MillraceNodeDiskFull
        expr: millrace_cluster_disk_full{job="millrace"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no room for more of the log"
          description: Make room on its disk. Publishers are blocked unless the leader and a majority have room.

      - alert: MillraceLeaderChanges
        expr: increase(millrace_cluster_leader_changes_total{job="millrace"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} changes of leader in 15 minutes"
          description: Each one closes all connections. Look for a slow disk, throttled CPUs or a bad network, or raise --cluster-election-timeout.

      - alert: MillraceSettingsDiffer
        expr: millrace_cluster_member_differing_settings{job="millrace"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} differs from its leader in {{ $value }} settings"
          description: "'millrace attention' names them. A change of leader would change how the broker behaves."
