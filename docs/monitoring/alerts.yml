# Alert rules for Prometheus. docs/monitoring.md explains how to load them; alerts_test.yml shows when each fires.
groups:
  - name: millrace
    rules:
      - alert: MillraceDown
        expr: up{job="millrace"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: See the broker's log and 'millrace status'.

      - alert: MillraceRestarts
        expr: changes(process_start_time_seconds{job="millrace"}[15m]) >= 2
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 15 minutes"
          description: Check the broker's log for the cause.

      - alert: MillraceMemoryAlarm
        expr: rabbitmq_alarms_memory_used_watermark{job="millrace"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on memory: publishers are blocked"
          description: Look for consumers with many unacked messages, or raise --memory-limit.

      - alert: MillraceDiskAlarm
        expr: rabbitmq_alarms_free_disk_space_watermark{job="millrace"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space: publishers are blocked"
          description: Consume or purge queued messages, lower --retain-bytes, or free disk space.

      - alert: MillraceHistoryShort
        expr: millrace_history_short{job="millrace"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot keep its {{ $labels.kind }} history for the configured time"
          description: Add disk space, or lower the time. millrace attention names the setting and the queues.

      - alert: MillraceDiskFills
        expr: >-
          predict_linear(rabbitmq_disk_space_available_bytes{job="millrace"}[1h], 4 * 3600)
          < rabbitmq_disk_space_available_limit_bytes{job="millrace"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will run out of disk space within 4 hours"
          description: The log dashboard shows which queues hold the most log space.

      - alert: MillraceFileDescriptorsLow
        expr: rabbitmq_process_open_fds{job="millrace"} / rabbitmq_process_max_fds{job="millrace"} > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: Raise the limit (LimitNOFILE in systemd), or find clients that leave connections open.

      - alert: MillraceMappingsLow
        expr: millrace_process_mappings{job="millrace"} / (millrace_process_max_mappings{job="millrace"} > 0) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory mappings"
          description: The broker fails at the limit. Raise vm.max_map_count with sysctl.

      - alert: MillraceSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, job, le) (rate(millrace_log_fdatasync_duration_seconds_bucket{job="millrace"}[5m]))) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "fdatasync on {{ $labels.instance }} takes up to {{ $value | humanizeDuration }}"
          description: Publisher confirms are delayed by the same time. Check for other processes using the disk.

      - alert: MillraceUnsynced
        expr: millrace_log_unsynced_age_seconds{job="millrace"} > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not synced its log for {{ $value | humanizeDuration }}"
          description: The disk is stalled, so publishers get no confirms.

      - alert: MillraceCheckpointsFail
        expr: millrace_checkpoint_lag_seconds{job="millrace"} > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has written no checkpoint for {{ $value | humanizeDuration }}"
          description: Until it does, the log grows and a restart takes longer. Check the broker's log for the cause.

      - alert: MillraceDamagedRecords
        expr: millrace_log_damaged_records{job="millrace"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found {{ $value }} damaged records at startup"
          description: Run 'millrace log verify' and check the disk.

      - alert: MillraceStreamConsumerBehind
        # The lag of a stuck consumer stops growing at the retention limit, so the rule asks whether it has fallen.
        expr: >-
          millrace_stream_consumer_lag_messages{job="millrace"} > 10000
          and millrace_stream_consumer_lag_messages{job="millrace"}
          >= 0.95 * min_over_time(millrace_stream_consumer_lag_messages{job="millrace"}[30m] offset 10m)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A consumer of {{ $labels.queue }} in {{ $labels.vhost }} is {{ $value }} messages behind"
          description: Find it with 'millrace queue show'. Speed it up before retention removes messages that it has not read.

      - alert: MillraceQueueWithoutConsumers
        expr: >-
          millrace_queue_messages{job="millrace"} - millrace_queue_messages_scheduled{job="millrace"} > 1000
          and millrace_queue_consumers{job="millrace"} == 0
          and deriv(millrace_queue_messages{job="millrace"}[10m]) - deriv(millrace_queue_messages_scheduled{job="millrace"}[10m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} has {{ $value }} messages, is growing, and has no consumers"
          description: Start a consumer. If the messages are not needed, unbind the queue or set a message TTL.

      - alert: MillraceConsumersTooSlow
        expr: >-
          millrace_queue_messages{job="millrace"} - millrace_queue_messages_scheduled{job="millrace"} > 10000
          and millrace_queue_consumers{job="millrace"} > 0
          and deriv(millrace_queue_messages{job="millrace"}[10m]) - deriv(millrace_queue_messages_scheduled{job="millrace"}[10m]) > 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} has {{ $value }} messages and is growing"
          description: Start more consumers, or raise their prefetch.

      - alert: MillraceMessageStuck
        # A waiting message may be old on purpose.
        expr: >-
          millrace_queue_oldest_message_age_seconds{job="millrace"} > 3600 and millrace_queue_messages_unacked{job="millrace"} > 0
          unless millrace_queue_messages_scheduled{job="millrace"} > 0
          unless millrace_queue_messages_retrying{job="millrace"} > 0
          unless millrace_queue_messages_parked{job="millrace"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A message in {{ $labels.queue }} in {{ $labels.vhost }} is {{ $value | humanizeDuration }} old, although consumers are receiving messages"
          description: "'millrace queue show' lists the consumers with unacked messages. An old message also keeps log files on disk."

      - alert: MillraceMessagesParked
        expr: millrace_queue_messages_parked{job="millrace"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} has {{ $value }} messages that failed their last retry"
          description: "'millrace queue waiting' lists them. Fix the cause and use 'millrace queue release', or use 'millrace queue cancel'."

      - alert: MillraceTransactionsOverdue
        expr: millrace_transactions_overdue{job="millrace"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} prepared transactions of kind {{ $labels.kind }} in {{ $labels.vhost }} are overdue"
          description: "'millrace transaction ls' lists them. Check the producer or the transaction manager before you decide them by hand."

      # The age of the newest backed-up record would raise an alert on an idle broker.
      # A node's groups share one target, so they share one alert.
      - alert: MillraceBackupBehind
        expr: max without (raft_group) (millrace_backup_oldest_unsent_age_seconds{job="millrace"}) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "'millrace attention' shows the cause. Check the target's credentials and free space, and the network to it."

      - alert: MillraceBackupNeedsBase
        expr: max without (raft_group) (millrace_backup_needs_base{job="millrace"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} cannot restore new records"
          description: "It has no base backup yet, or none since a gap. 'millrace attention' shows whether the upload fails."

      - alert: MillraceBackupFailing
        expr: max without (raft_group) (millrace_backup_failing{job="millrace"} unless millrace_backup_stopped{job="millrace"} == 1) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} keeps failing"
          description: "'millrace attention' shows the cause."

      - alert: MillraceBackupLostObjects
        expr: min without (raft_group) (millrace_backup_loss_age_seconds{job="millrace"}) < 3600
        labels: {severity: warning}
        annotations:
          summary: "The backup target of {{ $labels.instance }} was emptied, replaced or unmounted"
          description: "The broker repairs the backup, but earlier times may be lost. Check the mount, and run 'millrace restore --verify'."

      - alert: MillraceBackupStopped
        expr: max without (raft_group) (millrace_backup_stopped{job="millrace"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The backup of {{ $labels.instance }} has stopped"
          description: "'millrace attention' shows the cause, and what to do."

      - alert: MillraceBackupMissing
        expr: max by (raft_group) (max_over_time(millrace_backup_stopped{job="millrace"}[1d])) unless on (raft_group) millrace_backup_stopped{job="millrace"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A continuous backup that ran in the last day no longer reports"
          description: "Check that every node is up and runs with --backup-to."

      - alert: MillraceColdFailing
        expr: max without (raft_group) (millrace_cold_failing{job="millrace"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Streams on {{ $labels.instance }} cannot move old messages to the backup's target"
          description: "They stay on the disks. 'millrace attention' shows the cause, and the time until the disk is full."

      - alert: MillraceColdDiskFills
        expr: min without (raft_group) (millrace_cold_disk_full_in_seconds{job="millrace"}) < 4 * 3600
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Streams on {{ $labels.instance }} cannot upload, and the disk will be full in {{ $value | humanizeDuration }}"
          description: "'millrace attention' shows the cause. To gain time, add disk space or slow down the publishers."

      - alert: MillraceColdReadersPaused
        expr: sum without (raft_group) (millrace_cold_paused_readers{job="millrace"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} consumers on {{ $labels.instance }} wait for cold messages that cannot be read"
          description: "'millrace attention' names the streams and the cause. Check the target, and restore a missing or damaged object."

      - alert: MillraceBridgeDown
        expr: millrace_bridge_up{job="millrace"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.name }} in {{ $labels.vhost }} is not forwarding messages"
          description: "'millrace bridge ls' shows the cause. Messages wait at the source."

      - alert: MillraceBridgeBehind
        expr: >
          millrace_bridge_messages_backlog{job="millrace",kind!="queue"} > 1000
          and deriv(millrace_bridge_messages_backlog{job="millrace"}[10m]) > 0
          and millrace_bridge_up{job="millrace"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Bridge {{ $labels.name }} in {{ $labels.vhost }} is falling behind"
          description: Raise its prefetch count if the network has a long round trip. Otherwise check the bandwidth and the destination's disk.

      - alert: MillraceUnroutable
        # An MQTT topic without subscribers is normal.
        expr: rate(rabbitmq_global_messages_unroutable_dropped_total{job="millrace",protocol=~"amqp091|amqp010|amqp10"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping {{ $value | humanize }} unroutable messages per second"
          description: "'millrace attention' shows their exchange and routing key."

      - alert: MillraceLoginsRefused
        expr: rate(rabbitmq_auth_attempts_failed_total{job="millrace"}[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize }} failed logins per second"
          description: A client has the wrong password, or someone is guessing passwords. The broker's log has the addresses.

      - alert: MillraceConnectionChurn
        expr: rate(rabbitmq_connections_opened_total{job="millrace"}[5m]) > 20
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets {{ $value | humanize }} new connections per second"
          description: A client is probably opening a connection per message. It should reuse one.

  # A single node has none of these metrics. Only the leader reports those of members.
  - name: millrace-cluster
    rules:
      - alert: MillraceNoLeader
        expr: millrace_cluster_has_leader{job="millrace"} == 0 unless on (job, instance) millrace_group_has_leader{job="millrace"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader and cannot serve clients"
          description: Start the other nodes, or repair the network. 'millrace cluster status' on this node shows what it is waiting for.

      - alert: MillraceNodeNotReady
        expr: millrace_cluster_ready{job="millrace"} == 0 and millrace_cluster_has_leader{job="millrace"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a leader, but is not ready for clients"
          description: It is catching up or cannot relay clients, or the leader cannot commit. 'millrace cluster status' on this node shows the cause.

      - alert: MillraceGroupNoLeader
        expr: millrace_group_has_leader{job="millrace"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader of group {{ $labels.raft_group }}, so its virtual hosts are unavailable"
          description: Start the nodes that have its replicas, or repair the network. 'millrace cluster status' lists them.

      - alert: MillraceGroupLagging
        expr: millrace_group_member_caught_up{job="millrace",raft_group!="0"} == 0 and millrace_group_member_up{job="millrace"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} is falling behind the leader of group {{ $labels.raft_group }}"
          description: Check its disk and its network.

      - alert: MillraceNoRedundancy
        expr: millrace_cluster_may_fail{job="millrace"} == 0 and on (job, instance) millrace_cluster_role{job="millrace",role="leader"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The cluster led by {{ $labels.instance }} will stop if one more node fails"
          description: Do not restart a node until the missing one is back and caught up. See 'millrace cluster status'.

      - alert: MillraceNodeDown
        expr: millrace_cluster_member_up{job="millrace"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} is not responding to the leader"
          description: Start it, or check the network. If its disk is lost, start it with an empty data folder.

      - alert: MillraceNodeLagging
        expr: millrace_cluster_member_caught_up{job="millrace"} == 0 and millrace_cluster_member_up{job="millrace"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} is falling behind the leader"
          description: Check its disk and its network.

      - alert: MillraceNodeDiskFull
        expr: millrace_cluster_disk_full{job="millrace"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: Free disk space. Publishers are blocked unless the leader and a majority of nodes have space.

      - alert: MillraceLeaderChanges
        expr: increase(millrace_cluster_leader_changes_total{job="millrace"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} leader changes in 15 minutes"
          description: Each one closes all connections. Look for a slow disk, pauses of over 3 s or a bad network, or raise --cluster-election-timeout.

      - alert: MillraceSettingsDiffer
        expr: millrace_cluster_member_differing_settings{job="millrace"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} differs from its leader in {{ $value }} settings"
          description: "'millrace attention' lists them. A leader change would change how the broker behaves."
