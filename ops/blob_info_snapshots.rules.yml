# Alerts for `blob-snapshot status`, the storage node and the hook.
# `instance` identifies a node and `job` a network; adapt both to your labels.
# The rules use 15-minute ranges instead of instant values, so that a missed scrape or a restart does not
# resolve an alert or reset its `for` timer.
# README.md explains how to change the metric prefix and the `runbook_url` links.
groups:
  - name: blob_info_snapshots
    rules:
      # Accept each metric with or without the prefix `walrus_`.
      - record: blob_info_snapshot:last_epoch
        expr: blob_info_snapshot_last_epoch or walrus_blob_info_snapshot_last_epoch
      - record: blob_info_snapshot:last_success_timestamp_seconds
        expr: blob_info_snapshot_last_success_timestamp_seconds or walrus_blob_info_snapshot_last_success_timestamp_seconds
      - record: blob_info_snapshot:content_digest
        expr: blob_info_snapshot_content_digest or walrus_blob_info_snapshot_content_digest
      - record: blob_info_snapshot:blob_id
        expr: blob_info_snapshot_blob_id or walrus_blob_info_snapshot_blob_id
      - record: blob_info_snapshot:error_total
        # The hook uses `hook_error_total` if the node already exports `error_total`.
        expr: |
          blob_info_snapshot_error_total or walrus_blob_info_snapshot_error_total
            or blob_info_snapshot_hook_error_total or walrus_blob_info_snapshot_hook_error_total
      - record: blob_info_snapshot:checkpoint_duration_seconds
        expr: blob_info_snapshot_checkpoint_duration_seconds or walrus_blob_info_snapshot_checkpoint_duration_seconds
      - record: blob_info_snapshot:serialize_duration_seconds
        expr: blob_info_snapshot_serialize_duration_seconds or walrus_blob_info_snapshot_serialize_duration_seconds
      - record: blob_info_snapshot:last_certified_epoch
        expr: blob_info_snapshot_last_certified_epoch or walrus_blob_info_snapshot_last_certified_epoch
      - record: blob_info_snapshot:certify_error_total
        expr: blob_info_snapshot_certify_error_total or walrus_blob_info_snapshot_certify_error_total
      - record: blob_info_snapshot:uncertified_total
        expr: blob_info_snapshot_uncertified_total or walrus_blob_info_snapshot_uncertified_total

      - alert: BlobInfoSnapshotMissed
        # Other nodes have a snapshot of a later epoch.
        expr: |
          max_over_time(blob_info_snapshot:last_epoch[15m])
            < on (job) group_left () max by (job) (max_over_time(blob_info_snapshot:last_epoch[15m]))
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no blob info snapshot of the current epoch"
          description: "Its latest snapshot is from epoch {{ $value }}, and other nodes have a newer one. Its old checkpoint holds disk space until the next boundary. Search its log for `blob info snapshot failed`."
          runbook_url: docs/operations.md#blobinfosnapshotmissed

      - alert: BlobInfoSnapshotStale
        # Fires even if all nodes stop taking snapshots. 15 days is one Mainnet epoch plus a day.
        expr: |
          time() - max_over_time(blob_info_snapshot:last_success_timestamp_seconds[15m]) > 15 * 86400
            and max_over_time(blob_info_snapshot:last_success_timestamp_seconds[15m]) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} took its last blob info snapshot {{ $value | humanizeDuration }} ago"
          description: "Snapshots are failing, or the epoch has not changed. The old checkpoint holds the space of every file that the database has deleted since. Check the node's log."
          runbook_url: docs/operations.md#blobinfosnapshotstale

      - alert: BlobInfoSnapshotNever
        # Uses a range because a gap in the data would reset `for: 15d`. The second condition requires
        # that the node was already scraped 15 days ago.
        expr: |
          max_over_time(blob_info_snapshot:last_success_timestamp_seconds[15d]) == 0
            and max_over_time(blob_info_snapshot:last_success_timestamp_seconds[1d] offset 14d) == 0
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} has blob info snapshots enabled but has taken none in 15 days"
          description: "A node skips boundaries while it is catching up or reprocessing events. Search its log for `blob info snapshot`."
          runbook_url: docs/operations.md#blobinfosnapshotnever

      - alert: BlobInfoSnapshotDigestDiffers
        # The content digest covers only the rows, so the hook's mode does not matter. Grouping by epoch
        # keeps a late node from firing the alert.
        expr: |
          max by (job, epoch_bucket) (last_over_time(blob_info_snapshot:content_digest[15m]))
            != min by (job, epoch_bucket) (last_over_time(blob_info_snapshot:content_digest[15m]))
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "nodes of {{ $labels.job }} have different blob info tables at the same boundary (epoch modulo 100: {{ $labels.epoch_bucket }})"
          description: "At least one node has wrong tables. Keep that epoch's checkpoints and snapshots, and use `blob-snapshot compare` to find the majority."
          runbook_url: docs/operations.md#blobinfosnapshotdigestdiffers

      - alert: BlobInfoSnapshotBlobIdDiffers
        # The blob ID covers the whole file. Nodes without the hook export it too, with the label `epoch`.
        expr: |
          max by (job, epoch) (last_over_time(blob_info_snapshot:blob_id[15m]))
            != min by (job, epoch) (last_over_time(blob_info_snapshot:blob_id[15m]))
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "nodes of {{ $labels.job }} have different snapshot files for the same boundary (epoch modulo 100: {{ $labels.epoch }})"
          description: "A node has wrong tables, or the nodes use different format versions or hook settings (`framing`, `n_shards`). Keep that epoch's snapshots, and run `blob-snapshot status` on each node."
          runbook_url: docs/operations.md#blobinfosnapshotblobiddiffers

      - alert: BlobInfoSnapshotErrors
        # `increase` misses two cases: a counter that is 1 both before and after a restart, and a counter
        # that first appears with the value 1.
        expr: |
          increase(blob_info_snapshot:error_total[1h]) > 0
            or (max_over_time(blob_info_snapshot:error_total[1h]) > 0
                and on (job, instance) (min_over_time(up[1h]) == 0 or changes(process_start_time_seconds[1h]) > 0))
            or (max_over_time(blob_info_snapshot:error_total[15m]) > 0
                unless max_over_time(blob_info_snapshot:error_total[45m] offset 15m))
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: blob info snapshot failed{{ with $labels.stage }} at stage {{ . }}{{ end }}"
          description: "The node keeps running. Search its log for `failed to serialize the blob info snapshot` or, with the hook, `blob info snapshot failed`."
          runbook_url: docs/operations.md#blobinfosnapshoterrors

      - alert: BlobInfoSnapshotPinsDisk
        # An old checkpoint could not be deleted, or a snapshot failed and its checkpoint was kept.
        expr: |
          increase(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[1d]) > 0
            or (max_over_time(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[1d]) > 0
                and on (job, instance) (min_over_time(up[1d]) == 0 or changes(process_start_time_seconds[1d]) > 0))
            or (max_over_time(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[15m]) > 0
                unless max_over_time(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[1d] offset 15m))
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has an old checkpoint that holds disk space"
          description: "The checkpoint in blob_info_snapshots/ holds the space of files that the database has deleted. Fix the error in the node's log, then restart the node."
          runbook_url: docs/operations.md#blobinfosnapshotpinsdisk

      - alert: BlobInfoSnapshotPauseGrows
        # The checkpoint blocks event processing. checkpoint_timeout_secs defaults to 60 s.
        expr: |
          blob_info_snapshot:checkpoint_duration_seconds > 30
            or (blob_info_snapshot:checkpoint_duration_seconds
                  > 3 * avg_over_time(blob_info_snapshot:checkpoint_duration_seconds[60d])
                and blob_info_snapshot:checkpoint_duration_seconds > 5)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the checkpoint at the boundary took {{ $value | humanizeDuration }}"
          description: "Event processing was blocked for that long. Check the disk's latency and other writers."
          runbook_url: docs/operations.md#blobinfosnapshotpausegrows

      - alert: BlobInfoSnapshotSerializeGrows
        expr: |
          blob_info_snapshot:serialize_duration_seconds > 600
            or (blob_info_snapshot:serialize_duration_seconds
                  > 3 * avg_over_time(blob_info_snapshot:serialize_duration_seconds[60d])
                and blob_info_snapshot:serialize_duration_seconds > 60)
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }}: writing the snapshot took {{ $value | humanizeDuration }}"
          description: "Without the hook, event processing waits for this write. Compare blob_info_snapshot_size_bytes with previous epochs, and check the disk."
          runbook_url: docs/operations.md#blobinfosnapshotserializegrows

      - alert: BlobInfoSnapshotVoteFails
        # A restart hides an increase, as in BlobInfoSnapshotErrors.
        expr: |
          increase(blob_info_snapshot:certify_error_total[6h]) > 0
            or (max_over_time(blob_info_snapshot:certify_error_total[6h]) > 0
                and on (job, instance) changes(process_start_time_seconds[6h]) > 0)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not vote for its blob info snapshot"
          description: "Search its log for `failed to attest the blob info snapshot`. Check its wallet balance and its full node."
          runbook_url: docs/operations.md#blobinfosnapshotvotefails

      - alert: BlobInfoSnapshotUncertified
        expr: |
          increase(blob_info_snapshot:uncertified_total[6h]) > 0
            or (max_over_time(blob_info_snapshot:uncertified_total[6h]) > 0
                and on (job, instance) changes(process_start_time_seconds[6h]) > 0)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}'s blob info snapshot was not certified"
          description: "Either this node differs, or there was no quorum. `blob-snapshot status` shows which."
          runbook_url: docs/operations.md#blobinfosnapshotuncertified

      - alert: BlobInfoSnapshotCertificationStalls
        expr: |
          (max_over_time(blob_info_snapshot:last_certified_epoch[15m]) > 0)
            == min_over_time(blob_info_snapshot:last_certified_epoch[1d] offset 14d)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has seen no new certified snapshot since epoch {{ $value }}"
          description: "The last certified epoch has not changed for 15 days. `blob-snapshot status` shows whether the node is behind or the network has no quorum."
          runbook_url: docs/operations.md#blobinfosnapshotcertificationstalls

  # The metrics of `blob-snapshot status --textfile`. They have the labels of node_exporter.
  - name: blob_snapshot_status
    rules:
      - alert: BlobSnapshotStatusDiffers
        expr: |
          last_over_time(blob_snapshot_status{status="differs"}[15m]) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}'s blob info snapshot differs from the network's"
          description: "`journalctl -u blob-snapshot-status` shows the rows, the likely cause and the repair command."
          runbook_url: docs/operations.md#blobsnapshotstatusdiffers

      - alert: BlobSnapshotStatusBehind
        expr: |
          last_over_time(blob_snapshot_status{status="behind"}[15m]) == 1
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no blob info snapshot of the latest epoch"
          description: "The node is catching up, skipped the boundary, or has stopped writing snapshots. Search its log for `blob info snapshot`."
          runbook_url: docs/operations.md#blobsnapshotstatusbehind

      - alert: BlobSnapshotStatusUnchecked
        # `for` tolerates a single failed run.
        expr: |
          last_over_time(blob_snapshot_status{status="unchecked"}[15m]) == 1
        for: 3h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}'s blob info snapshot cannot be checked"
          description: "There is nothing to compare with, or an input is unreadable. `journalctl -u blob-snapshot-status` shows the cause."
          runbook_url: docs/operations.md#blobsnapshotstatusunchecked

      - alert: BlobSnapshotStatusNotRun
        # The 7-day range also catches a textfile that has disappeared.
        expr: time() - max_over_time(blob_snapshot_last_run_timestamp_seconds[7d]) > 3 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} last ran `blob-snapshot status` {{ $value | humanizeDuration }} ago"
          description: "Its verdict is out of date. Check `systemctl status blob-snapshot-status.timer blob-snapshot-status`."
          runbook_url: docs/operations.md#blobsnapshotstatusnotrun

      - alert: BlobSnapshotStatusAbsent
        # Nodes are scraped, but `status` has never run or its textfile is not collected.
        expr: |
          absent(blob_snapshot_last_run_timestamp_seconds)
            and on () count(blob_info_snapshot:serialize_duration_seconds)
        for: 3h
        labels: { severity: warning }
        annotations:
          summary: "no node reports the metrics of `blob-snapshot status`"
          description: "Run `systemctl enable --now blob-snapshot-status.timer`, and let node_exporter read /var/lib/blob-snapshot/blob-snapshot.prom."
          runbook_url: docs/operations.md#blobsnapshotstatusabsent
