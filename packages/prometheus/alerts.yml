# Alerts for klamm. docs/reference/alerts.md explains them, and a test keeps the two alike.
groups:
  - name: klamm
    rules:
      - alert: KlammNodeDown
        expr: up{job=~"klamm.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node is down, or cannot finish starting."
          description: "Read its log. Restart or replace it."
      - alert: KlammNoActiveController
        expr: sum(kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The quorum has no leader. Failed brokers are not replaced, and metadata cannot change."
          description: "Bring back a majority of the voters. The nodes log which controllers are unreachable."
      - alert: KlammOfflinePartitions
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Partitions have no leader and cannot be read or written."
          description: "List them with `klamm topics describe --offline`, and start their brokers. The last resort is an unclean election."
      - alert: KlammUnderMinIsrPartitions
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Writes with `acks=all` are rejected."
          description: "Find the missing replicas with `klamm topics describe --under-min-isr`, and restore their brokers."
      - alert: KlammOfflineLogDirectory
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels:
          severity: critical
        annotations:
          summary: "A disk has failed."
          description: "See Failed disks."
      - alert: KlammLogDirectoryAlmostFull
        expr: klamm_log_dir_free_bytes / klamm_log_dir_total_bytes < 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Writes will soon be rejected."
          description: "See Full disks."
      - alert: KlammUncleanLeaderElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "Acknowledged records may have been lost."
          description: "Find the partitions in the controller's log, and tell the topics' owners."
      - alert: KlammUnderReplicatedPartitions
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A follower is down or too slow. Another failure may stop writes."
          description: "Find it with `klamm topics describe --under-replicated`. Check its disk and network."
      - alert: KlammIsrShrinks
        expr: increase(kafka_server_replicamanager_isrshrinks_total[15m]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Replicas keep leaving the ISR."
          description: "Look for an overloaded broker or an unreliable network."
      - alert: KlammConsumerLag
        expr: klamm_consumergroup_lag_seconds > 300
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A group is stopped, slow, or blocked by a transaction. Records are lost to it if the lag reaches the retention time."
          description: "Run `klamm groups lag GROUP`. Add consumers, or end the transaction."
      - alert: KlammFailedProduceRequests
        expr: rate(kafka_server_brokertopicmetrics_failedproducerequests_total[5m]) > 0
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
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The broker is short of CPU."
          description: "Add a broker, or set quotas."
      - alert: KlammTooManyOpenFiles
        expr: process_open_fds / process_max_fds > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "New connections will soon fail."
          description: "Look for a leaking client in `klamm top`. Raise `LimitNOFILE`."
      - alert: KlammCopyIsStale
        expr: time() - klamm_copy_last_success_timestamp_seconds > 900
        labels:
          severity: warning
        annotations:
          summary: "A backup or a mirror has not completed a round for 15 minutes."
          description: "Read its log, and `klamm backup --status` or `klamm mirror status`."
      - alert: KlammTieringStopped
        expr: klamm_tier_stopped == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A partition uploads nothing, and its disks grow."
          description: "Read the cause in `klamm topics describe`. Check the store and the credentials."
      - alert: KlammTierHasUnknownFolders
        expr: klamm_tier_unknown_folders > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The tier has records of topics that the cluster does not know. It may have lost its metadata."
          description: "Run `klamm tier list`. Restore what is needed, and remove the rest with `klamm tier delete`."
      - alert: KlammTierUploadsLag
        expr: klamm_tier_upload_lag_bytes > 4 * 1024 ^ 3
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Uploads are slower than the producers, or wait for a transaction."
          description: "Run `klamm transactions find-hanging`. Check the network and the limit on the rate of uploads."
      - alert: KlammTierReadsFail
        expr: rate(kafka_server_brokertopicmetrics_remotefetcherrors_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Consumers cannot read the records in the tier."
          description: "Read the broker's log. Check the store, and run `klamm verify` on the bucket."
      - alert: KlammCertificateExpires
        expr: klamm_certificate_expiry_seconds - time() < 30 * 86400
        labels:
          severity: warning
        annotations:
          summary: "A listener's certificate expires within 30 days."
          description: "Renew it."
