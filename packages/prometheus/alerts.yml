# Alerts for klamm. docs/reference/alerts.md explains them, and a test keeps the two alike.
#
# Apache Kafka and other programs export some of the same names, so those are joined with klamm_build_info.
# last_over_time keeps an alert, and the time that it has been pending, while its process restarts.
groups:
  - name: klamm
    rules:
      # The nodes that answer, and those that are down, as they last answered. The third line is for when Prometheus was down too.
      - record: klamm:nodes
        expr: |
          klamm_node_info
          or ignoring (kafka_cluster_id, kafka_node_id) (klamm:nodes and ignoring (kafka_cluster_id, kafka_node_id) up == 0)
          or ignoring (kafka_cluster_id, kafka_node_id)
            (last_over_time(klamm_node_info[1d]) and ignoring (kafka_cluster_id, kafka_node_id) up == 0)
      # A leader in another job or namespace counts too, unless a node ID occurs twice: then two clusters may have the same ID.
      - record: klamm:jobs_without_leader
        expr: |
          group by (job, namespace, kafka_cluster_id) (klamm:nodes)
          unless on (job, namespace, kafka_cluster_id)
            (klamm:nodes and ignoring (kafka_cluster_id, kafka_node_id) klamm_quorum_has_leader == 1)
          unless on (kafka_cluster_id) (
            klamm:nodes and ignoring (kafka_cluster_id, kafka_node_id) klamm_quorum_has_leader == 1
            unless on (kafka_cluster_id) count by (kafka_cluster_id, kafka_node_id) (klamm:nodes) > 1
          )
      - alert: KlammNodeDown
        expr: up{job=~"klamm.*"} == 0 or (up == 0 and ignoring (kafka_cluster_id, kafka_node_id) klamm:nodes)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node or another klamm process is down, or cannot finish starting."
          description: "Read its log. Restart or replace it."
      - alert: KlammNoActiveController
        # One alert for each cluster. It keeps the job if there is only one.
        expr: |
          (klamm:jobs_without_leader and on (kafka_cluster_id) count by (kafka_cluster_id) (klamm:jobs_without_leader) == 1)
          or on (kafka_cluster_id) group by (kafka_cluster_id) (klamm:jobs_without_leader)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The quorum has no leader. Partitions get no new leaders, and metadata cannot change."
          description: "Bring back a majority of the voters. The nodes log which controllers are unreachable."
      - alert: KlammOfflinePartitions
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0 and on (job, namespace, instance) klamm_build_info
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Partitions have no leader and cannot be read or written."
          description: "List them with `klamm topics describe --offline`, and start their brokers. The last resort is an unclean election."
      - alert: KlammUnderMinIsrPartitions
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0 and on (job, namespace, instance) klamm_build_info
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Writes with `acks=all` are rejected."
          description: "Find the missing replicas with `klamm topics describe --under-min-isr`, and restore their brokers."
      - alert: KlammOfflineLogDirectory
        expr: |
          last_over_time(kafka_log_logmanager_offlinelogdirectorycount[5m]) > 0
          and on (job, namespace, instance) last_over_time(klamm_build_info[5m])
        labels:
          severity: critical
        annotations:
          summary: "A disk has failed."
          description: "See Failed disks."
      - alert: KlammCoordinatorCannotLoad
        expr: last_over_time(klamm_coordinator_partitions{state="failed"}[5m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Some groups or transactional IDs cannot be used."
          description: "The broker's log names the partition and the remedy."
      - alert: KlammLogDirectoryAlmostFull
        expr: last_over_time(klamm_log_dir_free_bytes[5m]) / last_over_time(klamm_log_dir_total_bytes[5m]) < 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Writes will soon be rejected."
          description: "See Full disks."
      - alert: KlammUncleanLeaderElection
        # An election before the first scrape of a process is no increase.
        expr: |
          (
            increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0
            or (
              kafka_controller_controllerstats_uncleanleaderelections_total > 0
              and on (job, namespace, instance) time() - process_start_time_seconds < 600
            )
          )
          and on (job, namespace, instance) last_over_time(klamm_build_info[10m])
        labels:
          severity: critical
        annotations:
          summary: "Acknowledged records may have been lost."
          description: "Find the partitions in the controller's log, and tell the topics' owners."
      - alert: KlammUnderReplicatedPartitions
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0 and on (job, namespace, instance) klamm_build_info
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A follower is down or too slow. Another failure may stop writes."
          description: "Find it with `klamm topics describe --under-replicated`. Check its disk and network."
      - alert: KlammIsrShrinks
        expr: |
          increase(kafka_server_replicamanager_isrshrinks_total[15m]) > 0
          and on (job, namespace, instance) last_over_time(klamm_build_info[15m])
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Replicas keep leaving the ISR."
          description: "Look for an overloaded broker or an unreliable network."
      - alert: KlammConsumerLag
        # A broker's series does not count if `klamm metrics` reports the same one for its cluster.
        expr: |
          last_over_time(klamm_consumergroup_lag_seconds[5m]) > 300
          unless on (job, namespace, instance, consumergroup, topic, partition) (
            last_over_time(klamm_consumergroup_lag_seconds[5m]) * on (job, namespace, instance) group_left (kafka_cluster_id)
              topk by (job, namespace, instance) (1, last_over_time(klamm_node_info[5m]))
            and on (kafka_cluster_id, consumergroup, topic, partition)
            last_over_time(klamm_consumergroup_lag_seconds[5m]) * on (job, namespace, instance) group_left (kafka_cluster_id)
              topk by (job, namespace, instance) (1, last_over_time(klamm_exporter_info[5m]))
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A group is stopped, slow, or blocked by a transaction. Records are lost to it if the lag reaches the retention time."
          description: "Run `klamm groups lag GROUP`. Add consumers, or end the transaction."
      - alert: KlammFailedProduceRequests
        # The series without a topic is the total.
        expr: |
          rate(kafka_server_brokertopicmetrics_failedproducerequests_total{topic!=""}[5m]) > 0
          and on (job, namespace, instance) last_over_time(klamm_build_info[5m])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The broker rejects batches."
          description: "Check the producers' errors: record size, schema validation, disk space, ISR size."
      - alert: KlammSlowProduceRequests
        expr: histogram_quantile(0.99, rate(klamm_request_seconds_bucket{api="Produce"}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Writes are slow."
          description: "Check disk latency and the followers."
      - alert: KlammRequestHandlersBusy
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.2 and on (job, namespace, instance) klamm_build_info
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The broker is short of CPU."
          description: "Add a broker, or set quotas."
      - alert: KlammTooManyOpenFiles
        expr: (process_open_fds and on (job, namespace, instance) klamm_build_info) / process_max_fds > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "New connections will soon fail."
          description: "Look for a leaking client in `klamm top`. Raise `LimitNOFILE`."
      - alert: KlammShortOfMemory
        expr: klamm_memory_pool_waiters > 0 or sum without (kind) (klamm_memory_state_bytes) / klamm_memory_state_limit_bytes > 0.75
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Clients keep waiting for memory, or stored state nears its share of the limit."
          description: "The broker's log names the pool, or the largest kind of state and its remedy."
      - alert: KlammTransactionNotCompleting
        expr: klamm_transaction_completing_seconds > 60
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A commit or abort does not complete, and blocks committed readers."
          description: "Run `klamm transactions find-hanging`. Restore the replicas that `klamm topics describe --internal --under-min-isr` lists."
      - alert: KlammCopyIsStale
        # A mirror forgets its last success when it restarts. Without any, the time counts from the first start.
        expr: |
          time() - (
            max_over_time(klamm_copy_last_success_timestamp_seconds[1d]) > 0
            or min_over_time(klamm_copy_start_timestamp_seconds[1d])
          ) > 900
          and on (job, namespace, instance) (up or klamm_copy_start_timestamp_seconds)
        labels:
          severity: warning
        annotations:
          summary: "A backup or a mirror has not completed a round for 15 minutes."
          description: "Read its log, and `klamm backup --status` or `klamm mirror status`."
      - alert: KlammTieringStopped
        # A broker reports 0 after its start, until an upload has failed again.
        expr: |
          klamm_tier_stopped == 1
          or (
            max_over_time(klamm_tier_stopped[5m]) == 1
            unless on (job, namespace, instance) time() - process_start_time_seconds > 120
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A partition uploads nothing, so its local log grows."
          description: "Read the cause in `klamm topics describe`. Check the store and the credentials."
      - alert: KlammTierHasUnknownFolders
        # A broker reports 0 after its start, until it has listed the tier.
        expr: |
          klamm_tier_unknown_folders > 0
          or (
            max_over_time(klamm_tier_unknown_folders[5m]) > 0
            unless on (job, namespace, instance) time() - process_start_time_seconds > 120
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The tier has records of topics that the cluster does not know. It may have lost its metadata."
          description: "Run `klamm tier list`. Restore what is needed, and remove the rest with `klamm tier delete`."
      - alert: KlammTierUploadsLag
        expr: last_over_time(klamm_tier_upload_lag_bytes[5m]) > 4 * 1024 ^ 3
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Uploads are slower than the producers, or wait for a transaction."
          description: "Run `klamm transactions find-hanging`. Check the network and the limit on the rate of uploads."
      - alert: KlammTierReadsFail
        expr: |
          rate(kafka_server_brokertopicmetrics_remotefetcherrors_total[5m]) > 0
          and on (job, namespace, instance) last_over_time(klamm_build_info[5m])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Consumers cannot read the records in the tier."
          description: "Read the broker's log. Check the store, and run `klamm verify` on the bucket."
      - alert: KlammCertificateExpires
        expr: last_over_time(klamm_certificate_expiry_seconds[5m]) - time() < 30 * 86400
        labels:
          severity: warning
        annotations:
          summary: "A listener's certificate expires within 30 days."
          description: "Renew it."
