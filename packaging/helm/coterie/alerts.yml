# Alert rules for Prometheus. Each cluster is a job, in a namespace if its targets have that label.
groups:
  - name: coterie
    rules:
      # This also notices targets that discovery has dropped, but forgets the cluster after a day.
      - alert: CoterieClusterDown
        expr: group by (namespace, job) (last_over_time(coterie_ready[1d])) unless group by (namespace, job) (coterie_ready)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.job }} answers scrapes."
          description: "Check the processes, and whether Prometheus still finds them."

      # A job is a cluster if it is named "coterie", or if one of its targets was a node during the last day.
      - alert: CoterieNotScraped
        expr: up{job="coterie"} == 0 or (up == 0 and on (namespace, job) last_over_time(coterie_ready[1d]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
          description: "Check the process, and the password that Prometheus sends."

      - alert: CoterieNotReady
        expr: coterie_ready == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} can't serve all requests."
          description: "Its /health/ready says why."

      - alert: CoterieNodeDown
        expr: max by (namespace, job) (coterie_nodes_down) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are down."
          description: "Start them, or remove those that are permanently lost with coterie-ctl node remove."

      - alert: CoterieUnderReplicated
        expr: max by (namespace, job) (coterie_partitions_under_replicated) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated."
          description: "One more failure may make them unavailable. coterie-ctl cluster status names the nodes."

      - alert: CoterieNoLeader
        expr: coterie_partitions_leaderless > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} can't reach the leaders of {{ $value }} partitions."
          description: "Check that a majority of their replicas is running, and check the network between the nodes."

      - alert: CoterieFrequentElections
        expr: max by (namespace, job) (increase(coterie_terms_total[10m]) / coterie_partitions) > 3
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Leaders keep changing."
          description: "Look for a node that is overloaded, restarts or loses packets. The audit log has the reason for each change."

      - alert: CoterieTopologyStuck
        expr: coterie_topology_quorum == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no quorum for topology changes."
          description: "Too few nodes answer. Start those that are down."

      - alert: CoterieMovesBlocked
        expr: max by (namespace, job) (coterie_moves_blocked) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partition migrations are waiting for a node that is down."
          description: "The console names it. Start it, or drain it if it is permanently lost."

      - alert: CoterieReplicaLag
        expr: coterie_replica_lag_bytes > 256e6 and coterie_peer_up == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.address }} is far behind {{ $labels.instance }}."
          description: "Check its disk and the network between the two."

      - alert: CoterieLogUnwritable
        expr: coterie_log_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The write-ahead log of {{ $labels.instance }} can't grow."
          description: "Free space on its disk; writes resume automatically."

      - alert: CoterieSlowSync
        expr: avg_over_time(coterie_log_last_sync_duration_seconds[5m]) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Write-ahead log syncs are slow on {{ $labels.instance }}."
          description: "Check the health of its disk, and what else uses it."

      - alert: CoterieCheckpointsFail
        expr: coterie_checkpoint_failures > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Checkpoints fail on {{ $labels.instance }}."
          description: "The write-ahead log grows until one succeeds. The node's log messages say why."

      - alert: CoterieDiskFilling
        expr: coterie_disk_headroom_bytes < coterie_disk_size_bytes / 10
          and (coterie_disk_headroom_bytes < 1e9 or predict_linear(coterie_disk_headroom_bytes[6h], 4 * 86400) < 0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will soon refuse writes for lack of disk space."
          description: "Enlarge the disk of its data directory, or free space on it."

      - alert: CoterieNoBackup
        expr: max by (namespace, job) (coterie_backup_last_success_timestamp_seconds) == 0
        for: 26h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has never been backed up."
          description: "Run coterie-ctl backup on a schedule, and read its output. For a cache, remove this rule."

      - alert: CoterieBackupLogNearLimit
        expr: coterie_backup_log_bytes / (coterie_backup_log_max_bytes > 0) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} can't retain all writes since the last backup for much longer."
          description: "Back up now. Then back up more often, or raise backup-log-size."

      # This suits daily backups.
      - alert: CoterieBackupTooOld
        expr: time() - max by (namespace, job) (coterie_backup_last_success_timestamp_seconds > 0) > 26 * 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The last good backup is {{ $value | humanizeDuration }} old."
          description: "Check that coterie-ctl backup still runs, and read its output."

      - alert: CoterieMemoryNearLimit
        expr: redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9
          and on (namespace, job, instance) redis_instance_info{maxmemory_policy="noeviction"}
          unless on (namespace, job, instance) coterie_disk_tier_enabled == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will soon refuse writes for lack of memory."
          description: "Raise maxmemory, add nodes or delete keys."

      - alert: CoterieMachineMemoryNearLimit
        expr: coterie_memory_anonymous_bytes / (coterie_cgroup_memory_limit_bytes > 0 or redis_total_system_memory_bytes) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} may be killed for the memory that it uses."
          description: "Lower maxmemory, add nodes, or give its machine or container more memory."

      - alert: CoterieWorkingMemoryFull
        expr: rate(coterie_working_memory_refusals_total[10m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Requests wait or fail on {{ $labels.instance }} for lack of working memory."
          description: "Raise max-working-memory, or use smaller requests and replies."

      - alert: CoterieCertificateExpires
        expr: coterie_tls_certificate_expires_in_seconds{certificate!="ca"} < 14 * 86400
          or coterie_tls_certificate_expires_in_seconds{certificate="ca"} < 30 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "Replace the files. The node reloads them without a restart."

      - alert: CoterieCertificateProblem
        expr: coterie_tls_certificate_problem == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} can't use its certificate files."
          description: "coterie-ctl doctor says why. Do not restart the node until that is fixed."

      - alert: CoterieFailedLogins
        expr: sum by (namespace, job) (rate(coterie_audit_events_total{kind="login"}[10m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Clients keep failing to log in to {{ $labels.job }}."
          description: "The audit log has their addresses. One may have an old password, or be guessing."

      - alert: CoterieSlowRequests
        expr: histogram_quantile(0.99, rate(coterie_request_duration_seconds_bucket[5m])) > 0.5
          and rate(coterie_request_duration_seconds_count[5m]) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One in a hundred requests to {{ $labels.instance }} takes over {{ $value | humanizeDuration }}."
          description: "The dashboard shows whether they wait for execution, forwarding, the quorum or the disk."

      - alert: CoterieClientsNearLimit
        expr: redis_connected_clients / redis_max_clients > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will soon refuse connections."
          description: "Raise maxclients, or find the source in CLIENT LIST."

      - alert: CoterieDamagedValues
        expr: coterie_disk_tier_damaged_keys > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} keys have damaged values on {{ $labels.instance }}."
          description: "Check its disk. Without another replica, overwrite or delete the keys, or restore a backup."

      - alert: CoterieDiskTierNearLimit
        expr: coterie_disk_tier_disk_bytes / (coterie_disk_tier_max_bytes > 0) > 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The value files of {{ $labels.instance }} will soon reach disk-tier-max-size."
          description: "Raise disk-tier-max-size, add nodes or delete keys."

      - alert: CoterieDiskTierFull
        expr: coterie_disk_tier_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no room for more values on disk."
          description: "Enlarge the disk, raise disk-tier-max-size or delete keys. Until then, maxmemory-policy applies."

      - alert: CoterieDiskTierMemoryFull
        expr: coterie_disk_tier_memory_full == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The memory of {{ $labels.instance }} is full of data that can't move to disk."
          description: "Raise maxmemory, add nodes or delete keys. Until then, maxmemory-policy applies."

      - alert: CoterieDiskTierSlow
        expr: rate(coterie_disk_tier_read_duration_seconds_sum[5m])
          / rate(coterie_disk_tier_read_duration_seconds_count[5m]) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Reads of cold values are slow on {{ $labels.instance }}."
          description: "Check the health of its disk, and what else uses it."

      - alert: CoterieRegionLinkDown
        expr: coterie_region_link_up == 0 and coterie_region_linked == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has lost its link to the other region."
          description: "Run coterie-ctl region status. Once the change log has overflowed, the standby needs a new copy."

      - alert: CoterieRegionLag
        expr: coterie_region_lag_seconds > 10
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The standby is {{ $value }} seconds behind, as {{ $labels.instance }} sees it."
          description: "Check the bandwidth of the link, the load of the standby, and the clocks of both sides."

      - alert: CoterieRegionIncomplete
        expr: coterie_region_lag_seconds < 0 and coterie_region_linked == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The standby has no complete copy, as {{ $labels.instance }} sees it."
          description: "It can't be promoted. If its copy keeps restarting, raise change-log-size at the primary."

      - alert: CoterieRegionRefusesWrites
        expr: coterie_region_refuses_writes == 1 unless ignoring (role) coterie_region_info{role="standby"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes, although it is no standby."
          description: "Run coterie-ctl doctor. The region is fenced, in a switchover, or beyond region-max-lag-ms."

      - alert: CoterieIndexPaused
        expr: coterie_search_indexing_paused > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} lacks the memory to build an index, whose queries fail."
          description: "Raise maxmemory, delete keys, or drop the index."

      - alert: CoterieIndexBuilding
        expr: redis_search_indexing > coterie_search_indexing_paused
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has been building indexes for 30 minutes, and their queries wait."
          description: "FT.INFO shows percent_indexed. Don't restart other nodes meanwhile."

      - alert: CoterieIndexingFailures
        expr: delta(coterie_search_indexing_failures[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not index some documents, so queries don't find them."
          description: "FT.INFO shows the last key and the reason under Index Errors."
