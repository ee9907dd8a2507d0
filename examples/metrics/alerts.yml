# Rules for Prometheus, with the metrics that this example or a host of `seawall-replica` exports.
# Adapt the times and limits to your device.
groups:
  - name: seawall
    rules:
      # No target reports a log, or one that answers its scrapes has stopped reporting it.
      - alert: SeawallMetricsAbsent
        expr: >-
          absent(seawall_poisoned)
          or (up == 1 and on (job, instance) last_over_time(seawall_poisoned[1d]) unless on (job, instance) seawall_poisoned)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Seawall's metrics are missing, so no other alert can fire"
          description: "Check that the processes run and are scraped, and then the steps in docs/operate/monitoring.md."

      - alert: SeawallPoisoned
        expr: seawall_poisoned > 0
        labels: { severity: critical }
        annotations:
          summary: "The log on {{ $labels.instance }} is poisoned and accepts no writes"
          description: "A write or sync failed. Acknowledged data is safe. Find the cause in the system log, then restart the application."

      - alert: SeawallStuck
        expr: seawall_oldest_write_seconds > 5 unless seawall_poisoned > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Writes on {{ $labels.instance }} have waited for more than 5 seconds"
          description: "The device has stalled or is overloaded. Check the system log and other writers on it."

      - alert: SeawallFull
        expr: seawall_full > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of the log on {{ $labels.instance }} is full"
          description: "Free space, or compact the largest groups and purge. `seawall report DIR` names them."

      - alert: SeawallCorruption
        expr: seawall_corrupt_ranges > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The log on {{ $labels.instance }} has had corrupt entries or snapshots for ten minutes"
          description: "No peer has repaired them. `seawall repair DIR` names the groups; see docs/recover/index.md."

      - alert: SeawallKeyOnlyInMemory
        expr: seawall_keys_only_in_memory > 0
        labels: { severity: critical }
        annotations:
          summary: "The key file of the log on {{ $labels.instance }} lacks a key that the log may need"
          description: "Do not stop the process, which may have the only copy of that key. See docs/operate/encryption.md."

      - alert: SeawallCorruptionFound
        expr: seawall_groups_corruptions_total > 0 or seawall_scrub_errors_total > 0
        labels: { severity: warning }
        annotations:
          summary: "The log on {{ $labels.instance }} has found corruption since it was opened"
          description: "Check the disk, even if peers have repaired the data. A restart clears this alert."

      - alert: SeawallOnStandby
        expr: seawall_on_standby > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The log on {{ $labels.instance }} has been running on its standby for five minutes"
          description: "The primary disk has stalled, failed or is full. Writes continue, but no further failover is possible until it is healthy."

      - alert: SeawallStandbyFailed
        expr: seawall_standby_failed > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The standby of the log on {{ $labels.instance }} is not ready for a failover"
          description: "The standby disk has stalled, failed or is full. Writes continue on the primary."

      - alert: SeawallCallHangs
        expr: seawall_stalls_total - seawall_stalls_ended_total > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A disk call of the log on {{ $labels.instance }} has not returned for a minute"

      - alert: SeawallSlowSyncs
        # Without buckets, the exporter publishes a histogram as a summary.
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(seawall_sync_seconds_bucket[5m]))) > 0.1
          or max by (instance) (seawall_sync_seconds{quantile="0.99"}) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 of sync latency on {{ $labels.instance }} exceeds 100 ms"

      - alert: SeawallBackgroundErrors
        expr: increase(seawall_background_errors_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Background work of the log fails on {{ $labels.instance }}"
          description: "Nothing acknowledged is at risk, but opening takes longer or space is not freed. `Wal::background_error` says why."

      # The log keeps its files within twice the live bytes and three segments, if it is purged.
      - alert: SeawallSpaceNotFreed
        expr: seawall_disk_bytes > 2 * seawall_live_bytes + 4 * seawall_disk_bytes / seawall_segments
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The log on {{ $labels.instance }} takes more than twice what its groups need"
          description: "Check `background_purge_error`, and that no backup, archiver or hold pins segments."

  # For services on `seawall-replica` with its feature `metrics`.
  - name: seawall-replica
    rules:
      - alert: SeawallReplicaFailed
        expr: seawall_replica_failed_groups > 0 or increase(seawall_replica_failures_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A replica on {{ $labels.instance }} has failed"
          description: "`seawall cluster status` and the error of `Replica::ended` name the cause."

      - alert: SeawallReplicaEntriesLost
        expr: seawall_replica_lost_entries > 0
        labels: { severity: critical }
        annotations:
          summary: "No member has an intact copy of a corrupt entry on {{ $labels.instance }}"
          description: "The group has stopped there. See docs/recover/index.md."

      - alert: SeawallReplicaNoState
        expr: seawall_replica_stateless_groups > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "A replica on {{ $labels.instance }} has lost its state, and no peer has replaced it for ten minutes"
          description: "Start any member that is down, or restore one member's snapshot or database from a backup."

      - alert: SeawallReplicaStopped
        expr: seawall_replica_stopped_groups > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} stores {{ $value }} replicas that it does not run"
          description: "`seawall cluster status` names the groups. The application must open or delete them."

      # For causes that come and go, such as a lack of file descriptors, and for stalled state machines.
      - alert: SeawallReplicaCommandsFail
        expr: >-
          sum without (outcome) (rate(seawall_replica_proposals_total{outcome=~"unavailable|undecided"}[5m]))
          / sum without (outcome) (rate(seawall_replica_proposals_total{outcome=~"unavailable|undecided|applied"}[5m]))
          > 0.5
        # Longer than the range, in which a single failure on an idle host keeps the ratio at 1.
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "Most commands on {{ $labels.instance }} keep failing"
          description: "`seawall cluster status` names the cause."

      - alert: SeawallReplicaNoSpace
        expr: increase(seawall_replica_proposals_total{outcome="no_space"}[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses commands, because the disks of their group are nearly full"
          description: "Add space, or delete data. See docs/recover/full-disk.md."

      - alert: SeawallReplicaNearlyFull
        expr: seawall_replica_nearly_full > 0 unless seawall_full > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: "A large group refuses commands once half of its voters are. See docs/recover/full-disk.md."

      - alert: SeawallReplicaDegraded
        expr: seawall_replica_degraded_groups > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} groups that {{ $labels.instance }} leads lack a voter"
          description: "`seawall cluster status` names the host. Bring it back, or replace it."

      - alert: SeawallReplicaDrained
        expr: seawall_replica_drained > 0
        for: 12h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has been drained for twelve hours"
          description: "If its maintenance is over, run `seawall cluster resume {{ $labels.member }}`."

      - alert: SeawallReplicaCertificateExpires
        expr: seawall_replica_certificate_expiring > 0
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} is about to expire, or has expired"
          description: "Renew it. After it expires, the host can open no connection to a peer."

      - alert: SeawallReplicaRebuilt
        expr: seawall_replica_rebuilds_total > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has set a corrupt log aside, and rebuilt it from its peers"
          description: "Check the disk, and remove the directory `corrupt-<n>` beside the log."

      - alert: SeawallReplicaNoLeader
        expr: seawall_replica_leaderless_groups > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A group on {{ $labels.instance }} has had no leader for a minute"
          description: "The replica's status says why."

      - alert: SeawallReplicaDiverged
        expr: seawall_replica_diverged_groups > 0
        labels: { severity: critical }
        annotations:
          summary: "The members of a group on {{ $labels.instance }} have different states"
          description: "`seawall cluster status` names the member. See docs/recover/diverged-member.md."

      - alert: SeawallReplicaDataLoss
        expr: seawall_replica_recovering_groups > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has lost its directory and does not vote yet"
          description: "It votes again when a leader has brought it up to date."

      - alert: SeawallReplicaPeerUnreachable
        expr: seawall_replica_peer_unreachable > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach member {{ $labels.peer }}"
          description: "The replica's status has the error."

      - alert: SeawallReplicaOverloaded
        expr: rate(seawall_replica_proposals_total{outcome="overloaded"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses commands because of overload"
          description: "Reduce the load, or speed up the state machine."

      - alert: SeawallReplicaSlowToApply
        expr: seawall_replica_max_apply_lag_seconds > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A state machine on {{ $labels.instance }} is more than 5 seconds behind"

      - alert: SeawallReplicaLeaderChanges
        expr: increase(seawall_replica_elections_total[15m]) > 5 + 2 * seawall_replica_groups
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} campaigns often"
          description: "Check the network and the disks."

      - alert: SeawallReplicaSnapshotsFail
        expr: increase(seawall_replica_snapshots_total{event="failed"}[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "Snapshots fail on {{ $labels.instance }}"
          description: "The replica's status has the errors."
