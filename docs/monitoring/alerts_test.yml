# When each alert fires, and that it does not before: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: all is well
    interval: 1m
    input_series:
      - {series: 'up{job="millrace",instance="a"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="millrace",instance="a"}', values: '1000x60'}
      - {series: 'rabbitmq_alarms_memory_used_watermark{job="millrace",instance="a"}', values: '0x60'}
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{job="millrace",instance="a"}', values: '0x60'}
      - {series: 'rabbitmq_disk_space_available_bytes{job="millrace",instance="a"}', values: '50e9-1e6x60'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{job="millrace",instance="a"}', values: '50e6x60'}
      - {series: 'rabbitmq_process_open_fds{job="millrace",instance="a"}', values: '40x60'}
      - {series: 'rabbitmq_process_max_fds{job="millrace",instance="a"}', values: '1000x60'}
      - {series: 'millrace_log_fdatasync_duration_seconds_bucket{job="millrace",instance="a",le="0.001024"}', values: '0+1000x60'}
      - {series: 'millrace_log_fdatasync_duration_seconds_bucket{job="millrace",instance="a",le="+Inf"}', values: '0+1000x60'}
      - {series: 'millrace_log_unsynced_age_seconds{job="millrace",instance="a"}', values: '0.01x60'}
      - {series: 'millrace_checkpoint_lag_seconds{job="millrace",instance="a"}', values: '6x60'}
      - {series: 'millrace_log_damaged_records{job="millrace",instance="a"}', values: '0x60'}
      # A parking lot that nobody adds to, and a queue that is busy and keeps up.
      - {series: 'millrace_queue_messages{job="millrace",instance="a",vhost="/",queue="parked"}', values: '90000x60'}
      - {series: 'millrace_queue_messages_unacked{job="millrace",instance="a",vhost="/",queue="parked"}', values: '0x60'}
      - {series: 'millrace_queue_consumers{job="millrace",instance="a",vhost="/",queue="parked"}', values: '0x60'}
      - {series: 'millrace_queue_oldest_message_age_seconds{job="millrace",instance="a",vhost="/",queue="parked"}', values: '90000+60x60'}
      - {series: 'millrace_queue_messages{job="millrace",instance="a",vhost="/",queue="busy"}', values: '20000x60'}
      - {series: 'millrace_queue_messages_unacked{job="millrace",instance="a",vhost="/",queue="busy"}', values: '100x60'}
      - {series: 'millrace_queue_consumers{job="millrace",instance="a",vhost="/",queue="busy"}', values: '3x60'}
      - {series: 'millrace_queue_oldest_message_age_seconds{job="millrace",instance="a",vhost="/",queue="busy"}', values: '20x60'}
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{job="millrace",instance="a",protocol="amqp091"}', values: '5x60'}
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{job="millrace",instance="a",protocol="mqtt311"}', values: '0+600x60'}
      - {series: 'rabbitmq_auth_attempts_failed_total{job="millrace",instance="a",protocol="amqp091"}', values: '0+3x60'}
      - {series: 'rabbitmq_connections_opened_total{job="millrace",instance="a"}', values: '0+60x60'}
    promql_expr_test:
      - expr: count(ALERTS) or vector(0)
        eval_time: 60m
        exp_samples: [{value: 0}]

  - name: the broker
    interval: 1m
    input_series:
      - {series: 'up{job="millrace",instance="a"}', values: '1x10 0x10'}
      - {series: 'process_start_time_seconds{job="millrace",instance="a"}', values: '1000x10 2000 3000x10'}
      - {series: 'rabbitmq_alarms_memory_used_watermark{job="millrace",instance="a"}', values: '0x10 1x10'}
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{job="millrace",instance="a"}', values: '0x10 1x10'}
      - {series: 'rabbitmq_process_open_fds{job="millrace",instance="a"}', values: '40x10 950x10'}
      - {series: 'rabbitmq_process_max_fds{job="millrace",instance="a"}', values: '1000x20'}
      - {series: 'millrace_process_mappings{job="millrace",instance="a"}', values: '52000x10 53000x10'}
      - {series: 'millrace_process_max_mappings{job="millrace",instance="a"}', values: '65530x20'}
      - {series: 'millrace_log_damaged_records{job="millrace",instance="a"}', values: '0x10 3x10'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 0}]
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="MillraceDown",severity="critical"}', value: 1}
          - {labels: '{alertname="MillraceRestarts",severity="critical"}', value: 1}
          - {labels: '{alertname="MillraceMemoryAlarm",severity="critical"}', value: 1}
          - {labels: '{alertname="MillraceDiskAlarm",severity="critical"}', value: 1}
          - {labels: '{alertname="MillraceFileDescriptorsLow",severity="warning"}', value: 1}
          - {labels: '{alertname="MillraceMappingsLow",severity="warning"}', value: 1}
          - {labels: '{alertname="MillraceDamagedRecords",severity="warning"}', value: 1}

  - name: the disk
    interval: 1m
    input_series:
      - {series: 'rabbitmq_disk_space_available_bytes{job="millrace",instance="a"}', values: '50e9-200e6x90'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{job="millrace",instance="a"}', values: '50e6x90'}
      - {series: 'millrace_log_fdatasync_duration_seconds_bucket{job="millrace",instance="a",le="0.001024"}', values: '0+1000x60 60000+10x30'}
      - {series: 'millrace_log_fdatasync_duration_seconds_bucket{job="millrace",instance="a",le="1.048576"}', values: '0+1000x60 60000+60x30'}
      - {series: 'millrace_log_fdatasync_duration_seconds_bucket{job="millrace",instance="a",le="+Inf"}', values: '0+1000x60 60000+60x30'}
      - {series: 'millrace_log_unsynced_age_seconds{job="millrace",instance="a"}', values: '0x60 0+60x30'}
      - {series: 'millrace_checkpoint_lag_seconds{job="millrace",instance="a"}', values: '5x60 5+60x30'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing",alertname!="MillraceDiskFills"}) or vector(0)
        eval_time: 60m
        exp_samples: [{value: 0}]
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="MillraceDiskFills",severity="warning"}', value: 1}
          - {labels: '{alertname="MillraceSlowDisk",severity="warning"}', value: 1}
          - {labels: '{alertname="MillraceUnsynced",severity="critical"}', value: 1}
          - {labels: '{alertname="MillraceCheckpointsFail",severity="warning"}', value: 1}

  - name: queues and clients
    interval: 1m
    input_series:
      - {series: 'millrace_queue_messages{job="millrace",instance="a",vhost="/",queue="alone"}', values: '0+200x60'}
      - {series: 'millrace_queue_messages_unacked{job="millrace",instance="a",vhost="/",queue="alone"}', values: '0x60'}
      - {series: 'millrace_queue_consumers{job="millrace",instance="a",vhost="/",queue="alone"}', values: '0x60'}
      - {series: 'millrace_queue_messages{job="millrace",instance="a",vhost="/",queue="slow"}', values: '0+2000x60'}
      - {series: 'millrace_queue_messages_unacked{job="millrace",instance="a",vhost="/",queue="slow"}', values: '10x60'}
      - {series: 'millrace_queue_consumers{job="millrace",instance="a",vhost="/",queue="slow"}', values: '1x60'}
      - {series: 'millrace_queue_oldest_message_age_seconds{job="millrace",instance="a",vhost="/",queue="slow"}', values: '1200+60x60'}
      - {series: 'millrace_queue_messages_scheduled{job="millrace",instance="a",vhost="/",queue="alone"}', values: '0x60'}
      - {series: 'millrace_queue_messages_scheduled{job="millrace",instance="a",vhost="/",queue="slow"}', values: '0x60'}
      - {series: 'millrace_queue_messages{job="millrace",instance="a",vhost="/",queue="later"}', values: '0+2000x60'}
      - {series: 'millrace_queue_messages_scheduled{job="millrace",instance="a",vhost="/",queue="later"}', values: '0+2000x60'}
      - {series: 'millrace_queue_messages_unacked{job="millrace",instance="a",vhost="/",queue="later"}', values: '10x60'}
      - {series: 'millrace_queue_consumers{job="millrace",instance="a",vhost="/",queue="later"}', values: '1x60'}
      - {series: 'millrace_queue_oldest_message_age_seconds{job="millrace",instance="a",vhost="/",queue="later"}', values: '1200+60x60'}
      - {series: 'millrace_transactions_overdue{job="millrace",instance="a",vhost="/",kind="xa"}', values: '0x20 1x40'}
      - {series: 'millrace_queue_messages_parked{job="millrace",instance="a",vhost="/",queue="failing"}', values: '0x20 1x40'}
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{job="millrace",instance="a",protocol="amqp091"}', values: '0x20 0+10x40'}
      - {series: 'rabbitmq_auth_attempts_failed_total{job="millrace",instance="a",protocol="amqp091"}', values: '0x20 0+120x40'}
      - {series: 'rabbitmq_connections_opened_total{job="millrace",instance="a"}', values: '0x20 0+3000x40'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing",alertname!="MillraceQueueWithoutConsumers"}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
      - expr: count by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="MillraceQueueWithoutConsumers",queue="alone"}', value: 1}
          - {labels: '{alertname="MillraceConsumersTooSlow",queue="slow"}', value: 1}
          - {labels: '{alertname="MillraceMessageStuck",queue="slow"}', value: 1}
          - {labels: '{alertname="MillraceMessagesParked",queue="failing"}', value: 1}
          - {labels: '{alertname="MillraceTransactionsOverdue"}', value: 1}
          - {labels: '{alertname="MillraceUnroutable"}', value: 1}
          - {labels: '{alertname="MillraceLoginsRefused"}', value: 1}
          - {labels: '{alertname="MillraceConnectionChurn"}', value: 1}

  - name: a rolling restart of a cluster
    interval: 1m
    input_series:
      - {series: 'millrace_cluster_has_leader{job="millrace",instance="a"}', values: '1x9 0 1x50'}
      - {series: 'millrace_cluster_ready{job="millrace",instance="a"}', values: '1x9 0x2 1x48'}
      - {series: 'millrace_cluster_role{job="millrace",instance="a",role="leader"}', values: '1x60'}
      - {series: 'millrace_cluster_may_fail{job="millrace",instance="a"}', values: '1x9 0x5 1x45'}
      - {series: 'millrace_cluster_leader_changes_total{job="millrace",instance="a"}', values: '0x9 1 2 3x48'}
      - {series: 'millrace_cluster_disk_full{job="millrace",instance="a"}', values: '0x60'}
      - {series: 'millrace_cluster_member_up{job="millrace",instance="a",member="b"}', values: '1x9 0 1x50'}
      - {series: 'millrace_cluster_member_caught_up{job="millrace",instance="a",member="b"}', values: '1x9 0x5 1x45'}
      - {series: 'millrace_cluster_member_differing_settings{job="millrace",instance="a",member="b"}', values: '0x9 1x10 0x40'}
      - {series: 'rabbitmq_disk_space_available_bytes{job="millrace",instance="b"}', values: '50e9-1e6x60'}
    promql_expr_test:
      - expr: count(max_over_time(ALERTS{alertstate="firing"}[60m])) or vector(0)
        eval_time: 60m
        exp_samples: [{value: 0}]

  - name: bridges that are down, falling behind, or catching up
    interval: 1m
    input_series:
      - {series: 'millrace_bridge_up{job="millrace",kind="shovel",name="down"}', values: '0x60'}
      - {series: 'millrace_bridge_messages_backlog{job="millrace",kind="shovel",name="down"}', values: '0+500x60'}
      - {series: 'millrace_bridge_up{job="millrace",kind="shovel",name="slow"}', values: '1x60'}
      - {series: 'millrace_bridge_messages_backlog{job="millrace",kind="shovel",name="slow"}', values: '0+500x60'}
      - {series: 'millrace_bridge_up{job="millrace",kind="shovel",name="recovering"}', values: '0x2 1x57'}
      - {series: 'millrace_bridge_messages_backlog{job="millrace",kind="shovel",name="recovering"}', values: '90000-500x60'}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MillraceBridgeDown",name="down"}', value: 1}
          - {labels: '{alertname="MillraceBridgeBehind",name="slow"}', value: 1}

  # The leader is a. Node b falls behind while its disk fills, and c is cut off.
  - name: a cluster in trouble
    interval: 1m
    input_series:
      - {series: 'millrace_cluster_role{job="millrace",instance="a",role="leader"}', values: '1x60'}
      - {series: 'millrace_cluster_role{job="millrace",instance="b",role="leader"}', values: '0x60'}
      - {series: 'millrace_cluster_may_fail{job="millrace",instance="a"}', values: '0x60'}
      - {series: 'millrace_cluster_may_fail{job="millrace",instance="b"}', values: '0x60'}
      - {series: 'millrace_cluster_leader_changes_total{job="millrace",instance="a"}', values: '0+1x60'}
      - {series: 'millrace_cluster_member_up{job="millrace",instance="a",member="b"}', values: '1x60'}
      - {series: 'millrace_cluster_member_up{job="millrace",instance="a",member="c"}', values: '0x60'}
      - {series: 'millrace_cluster_member_caught_up{job="millrace",instance="a",member="b"}', values: '0x60'}
      - {series: 'millrace_cluster_member_caught_up{job="millrace",instance="a",member="c"}', values: '0x60'}
      - {series: 'millrace_cluster_member_differing_settings{job="millrace",instance="a",member="b"}', values: '2x60'}
      - {series: 'rabbitmq_disk_space_available_bytes{job="millrace",instance="b"}', values: '6e9-1e8x59'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{job="millrace",instance="b"}', values: '50e6x59'}
      - {series: 'millrace_cluster_disk_full{job="millrace",instance="b"}', values: '0x50 1x10'}
      - {series: 'millrace_cluster_has_leader{job="millrace",instance="c"}', values: '0x60'}
      - {series: 'millrace_cluster_ready{job="millrace",instance="c"}', values: '0x60'}
      - {series: 'millrace_cluster_has_leader{job="millrace",instance="b"}', values: '1x60'}
      - {series: 'millrace_cluster_ready{job="millrace",instance="b"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname, instance, member) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="MillraceNoLeader",instance="c"}', value: 1}
          - {labels: '{alertname="MillraceNodeNotReady",instance="b"}', value: 1}
          - {labels: '{alertname="MillraceNoRedundancy",instance="a"}', value: 1}
          - {labels: '{alertname="MillraceNodeDown",instance="a",member="c"}', value: 1}
          - {labels: '{alertname="MillraceNodeLagging",instance="a",member="b"}', value: 1}
          - {labels: '{alertname="MillraceDiskFills",instance="b"}', value: 1}
          - {labels: '{alertname="MillraceNodeDiskFull",instance="b"}', value: 1}
          - {labels: '{alertname="MillraceLeaderChanges",instance="a"}', value: 1}
          - {labels: '{alertname="MillraceSettingsDiffer",instance="a",member="b"}', value: 1}

  # Group 0 has no leader. Node a leads group 1, in which b falls behind.
  - name: several groups
    interval: 1m
    input_series:
      - {series: 'millrace_cluster_has_leader{job="millrace",instance="a"}', values: '0x20'}
      - {series: 'millrace_group_has_leader{job="millrace",instance="a",raft_group="0"}', values: '0x20'}
      - {series: 'millrace_group_has_leader{job="millrace",instance="a",raft_group="1"}', values: '1x20'}
      - {series: 'millrace_group_member_up{job="millrace",instance="a",raft_group="1",member="b"}', values: '1x20'}
      - {series: 'millrace_group_member_caught_up{job="millrace",instance="a",raft_group="1",member="b"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, raft_group) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MillraceGroupNoLeader",raft_group="0"}', value: 1}
          - {labels: '{alertname="MillraceGroupLagging",raft_group="1"}', value: 1}

  - name: stream consumers
    interval: 1m
    input_series:
      - {series: 'millrace_stream_consumer_lag_messages{job="millrace",queue="keeps-up"}', values: '50x40'}
      - {series: 'millrace_stream_consumer_lag_messages{job="millrace",queue="replays"}', values: '900000-20000x40'}
      - {series: 'millrace_stream_consumer_lag_messages{job="millrace",queue="slow"}', values: '0+2000x40'}
      - {series: 'millrace_stream_consumer_lag_messages{job="millrace",queue="stuck"}', values: '50000x40'}
    promql_expr_test:
      - expr: count by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MillraceStreamConsumerBehind",queue="slow"}', value: 1}
          - {labels: '{alertname="MillraceStreamConsumerBehind",queue="stuck"}', value: 1}

  - name: history
    interval: 1m
    input_series:
      - {series: 'millrace_history_short{job="millrace",instance="a",kind="messages"}', values: '0x10'}
      - {series: 'millrace_history_short{job="millrace",instance="a",kind="undo"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="MillraceHistoryShort",kind="undo"}', value: 1}

  - name: cold messages
    interval: 1m
    input_series:
      - {series: 'millrace_cold_failing{job="millrace",instance="blip"}', values: '0x5 1 0x20'}
      - {series: 'millrace_cold_disk_full_in_seconds{job="millrace",instance="blip"}', values: '_x6 600 stale'}
      - {series: 'millrace_cold_paused_readers{job="millrace",instance="blip"}', values: '0x5 3 0x20'}
      - {series: 'millrace_cold_failing{job="millrace",instance="idle"}', values: '1x25'}
      - {series: 'millrace_cold_disk_full_in_seconds{job="millrace",instance="idle"}', values: 'Inf Inf Inf Inf Inf Inf Inf Inf Inf'}
      - {series: 'millrace_cold_disk_full_in_seconds{job="millrace",instance="a",raft_group="0"}', values: '7200-60x25'}
      - {series: 'millrace_cold_disk_full_in_seconds{job="millrace",instance="a",raft_group="1"}', values: '7300-60x25'}
      - {series: 'millrace_cold_paused_readers{job="millrace",instance="b"}', values: '2x25'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="MillraceColdDiskFills",instance="a"}', value: 1}
          - {labels: '{alertname="MillraceColdReadersPaused",instance="b"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing",alertname="MillraceColdFailing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MillraceColdFailing",instance="idle"}', value: 1}

  - name: continuous backup
    interval: 1m
    input_series:
      - {series: 'millrace_backup_newest_record_age_seconds{job="millrace",instance="idle"}', values: '0+60x40'}
      - {series: 'millrace_backup_oldest_unsent_age_seconds{job="millrace",instance="idle"}', values: '0x40'}
      - {series: 'millrace_backup_needs_base{job="millrace",instance="idle"}', values: '1x5 0x34'}
      - {series: 'millrace_backup_oldest_unsent_age_seconds{job="millrace",instance="a"}', values: '0+60x40'}
      - {series: 'millrace_backup_failing{job="millrace",instance="a",raft_group="0"}', values: '1x40'}
      - {series: 'millrace_backup_failing{job="millrace",instance="a",raft_group="1"}', values: '1x40'}
      - {series: 'millrace_backup_failing{job="millrace",instance="c"}', values: '1x40'}
      - {series: 'millrace_backup_needs_base{job="millrace",instance="b"}', values: '1x40'}
      - {series: 'millrace_backup_loss_age_seconds{job="millrace",instance="b"}', values: '_x10 0+60x30'}
      - {series: 'millrace_backup_stopped{job="millrace",instance="c"}', values: '0x20 1x19'}
      - {series: 'millrace_backup_stopped{job="millrace",instance="d",raft_group="2"}', values: '0x10 stale'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="MillraceBackupBehind",instance="a"}', value: 1}
          - {labels: '{alertname="MillraceBackupFailing",instance="a"}', value: 1}
          - {labels: '{alertname="MillraceBackupLostObjects",instance="b"}', value: 1}
          - {labels: '{alertname="MillraceBackupMissing"}', value: 1}
          - {labels: '{alertname="MillraceBackupNeedsBase",instance="b"}', value: 1}
          - {labels: '{alertname="MillraceBackupStopped",instance="c"}', value: 1}
