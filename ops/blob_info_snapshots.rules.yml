# Alerts on the metrics of `blob-snapshot status`, of the node and of the hook.
# For another namespace than `walrus`, see README.md.
# Nodes are told apart by `instance`, networks by `job`; adapt both to your labels.
# A range as long as a few scrapes stands for the latest value, so that a scrape that is lost, or a node that
# restarts, neither ends an alert nor begins its `for` again.
# Each `runbook_url` names a section of this repository's docs/operations.md: see README.md.
groups:
  - name: blob_info_snapshots
    rules:
      # Nodes export the metrics with the namespace `walrus`, as released nodes do, or without; the alerts see both.
      - record: blob_info_snapshot:last_epoch
        expr: blob_info_snapshot_last_epoch or walrus_blob_info_snapshot_last_epoch
      - record: blob_info_snapshot:last_success_timestamp_seconds
        expr: blob_info_snapshot_last_success_timestamp_seconds or walrus_blob_info_snapshot_last_success_timestamp_seconds
      - record: blob_info_snapshot:content_digest
        expr: blob_info_snapshot_content_digest or walrus_blob_info_snapshot_content_digest
      - record: blob_info_snapshot:blob_id
        expr: blob_info_snapshot_blob_id or walrus_blob_info_snapshot_blob_id
      - record: blob_info_snapshot:error_total
        expr: blob_info_snapshot_error_total or walrus_blob_info_snapshot_error_total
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
        # Other nodes have an epoch that this one does not.
        expr: |
          max_over_time(blob_info_snapshot:last_epoch[15m])
            < on (job) group_left () max by (job) (max_over_time(blob_info_snapshot:last_epoch[15m]))
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no blob info snapshot of this epoch"
          description: "Its latest is of epoch {{ $value }}, and other nodes have a later one. Until the next boundary, its old checkpoint prevents disk space from being freed. Look for `blob info snapshot failed` in its log."
          runbook_url: docs/operations.md#blobinfosnapshotmissed

      - alert: BlobInfoSnapshotStale
        # No node at all: nothing to compare with. 15 days are an epoch of two weeks and a day.
        expr: |
          time() - max_over_time(blob_info_snapshot:last_success_timestamp_seconds[15m]) > 15 * 86400
            and max_over_time(blob_info_snapshot:last_success_timestamp_seconds[15m]) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} made its last blob info snapshot {{ $value | humanizeDuration }} ago"
          description: "Either epochs do not change, or snapshots fail. A checkpoint that old prevents the space of every file that the database deleted since from being freed."
          runbook_url: docs/operations.md#blobinfosnapshotstale

      - alert: BlobInfoSnapshotNever
        # Over 15 days, and not `for` them: a gap would begin that again. The second part is that it was
        # watched 15 days ago.
        expr: |
          max_over_time(blob_info_snapshot:last_success_timestamp_seconds[15d]) == 0
            and max_over_time(blob_info_snapshot:last_success_timestamp_seconds[1d] offset 14d) == 0
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} is configured to take blob info snapshots and has taken none"
          description: "Look for `blob info snapshot` in its log. Nodes that are catching up or reprocessing events skip boundaries."
          runbook_url: docs/operations.md#blobinfosnapshotnever

      - alert: BlobInfoSnapshotDigestDiffers
        # Compares the rows, whatever a node keeps of a boundary, and within an epoch, so that one that is late
        # does not count.
        expr: |
          max by (job, epoch_bucket) (last_over_time(blob_info_snapshot:content_digest[15m]))
            != min by (job, epoch_bucket) (last_over_time(blob_info_snapshot:content_digest[15m]))
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "nodes of {{ $labels.job }} have different blob info at one boundary (epoch modulo 100: {{ $labels.epoch_bucket }})"
          description: "The tables of at least one node are wrong. Keep the checkpoints and snapshots of that epoch, and find out which nodes differ from the majority."
          runbook_url: docs/operations.md#blobinfosnapshotdigestdiffers

      - alert: BlobInfoSnapshotBlobIdDiffers
        # Compares the files, also with nodes that export nothing else about them. The label is theirs.
        expr: |
          max by (job, epoch) (last_over_time(blob_info_snapshot:blob_id[15m]))
            != min by (job, epoch) (last_over_time(blob_info_snapshot:blob_id[15m]))
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "nodes of {{ $labels.job }} have different snapshot files of one boundary (epoch modulo 100: {{ $labels.epoch }})"
          description: "Either the tables of at least one node are wrong, or the nodes write different format versions or, with the hook, have different settings of `framing` or `n_shards`. Keep the snapshots of that epoch, and run `blob-snapshot status` on each node."
          runbook_url: docs/operations.md#blobinfosnapshotblobiddiffers

      - alert: BlobInfoSnapshotErrors
        # A node that fails and is restarted counts 1 each time, and `increase` sees no rise from 1 to 1, nor
        # one of a counter that is there with 1 from the beginning.
        expr: |
          increase(blob_info_snapshot:error_total[1h]) > 0
            or (max_over_time(blob_info_snapshot:error_total[1h]) > 0
                and on (job, instance) (min_over_time(up[1h]) == 0 or changes(process_start_time_seconds[1h]) > 0))
            or (max_over_time(blob_info_snapshot:error_total[15m]) > 0
                unless max_over_time(blob_info_snapshot:error_total[45m] offset 15m))
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: blob info snapshots fail{{ with $labels.stage }} at stage {{ . }}{{ end }}"
          description: "The cause is in its log, at `failed to serialize the blob info snapshot` or, with the hook, at `blob info snapshot failed`. The node itself is not affected."
          runbook_url: docs/operations.md#blobinfosnapshoterrors

      - alert: BlobInfoSnapshotPinsDisk
        # What should have been removed was not, or a snapshot failed and its checkpoint stays.
        expr: |
          increase(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[1d]) > 0
            or (max_over_time(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[1d]) > 0
                and on (job, instance) (min_over_time(up[1d]) == 0 or changes(process_start_time_seconds[1d]) > 0))
            or (max_over_time(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[15m]) > 0
                unless max_over_time(blob_info_snapshot:error_total{stage=~"retention|serialize|start"}[1d] offset 15m))
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps an outdated checkpoint, which prevents disk space from being freed"
          description: "Files that the database deletes take up space until blob_info_snapshots/ below its storage path is cleaned up. Fix the cause given in its log, then restart the node."
          runbook_url: docs/operations.md#blobinfosnapshotpinsdisk

      - alert: BlobInfoSnapshotPauseGrows
        # Event processing is blocked meanwhile. 60 s is the default of checkpoint_timeout_secs.
        expr: |
          blob_info_snapshot:checkpoint_duration_seconds > 30
            or (blob_info_snapshot:checkpoint_duration_seconds
                  > 3 * avg_over_time(blob_info_snapshot:checkpoint_duration_seconds[60d])
                and blob_info_snapshot:checkpoint_duration_seconds > 5)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the checkpoint at the boundary took {{ $value | humanizeDuration }}"
          description: "Event processing was blocked for that long. Check the disk's latency, and what else writes at the boundary."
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
          description: "A node without the hook processes no events during this time; with the hook, it continues. Compare blob_info_snapshot_size_bytes with previous epochs, and check the disk."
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
          description: "The cause is in its log, at `failed to attest the blob info snapshot`. Check its wallet and its full node."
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
          summary: "{{ $labels.instance }} has seen no snapshot certified since epoch {{ $value }}"
          description: "Nothing was certified for 15 days. Run `blob-snapshot status` to see the state of the chain."
          runbook_url: docs/operations.md#blobinfosnapshotcertificationstalls

  # The metrics of `blob-snapshot status --textfile`. They have the labels of node_exporter.
  - name: blob_snapshot_status
    rules:
      - alert: BlobSnapshotStatusDiffers
        expr: |
          last_over_time(blob_snapshot_status{status="differs"}[15m]) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not have the network's blob info snapshot"
          description: "`journalctl -u blob-snapshot-status` shows the rows, the likely cause and the repair command."
          runbook_url: docs/operations.md#blobsnapshotstatusdiffers

      - alert: BlobSnapshotStatusBehind
        expr: |
          last_over_time(blob_snapshot_status{status="behind"}[15m]) == 1
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no blob info snapshot of the latest epoch"
          description: "The node is catching up, skipped the boundary, or has stopped writing snapshots. Look for `blob info snapshot` in its log."
          runbook_url: docs/operations.md#blobsnapshotstatusbehind

      - alert: BlobSnapshotStatusUnchecked
        # One run that fails is not an alert.
        expr: |
          last_over_time(blob_snapshot_status{status="unchecked"}[15m]) == 1
        for: 3h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}'s blob info snapshot cannot be checked"
          description: "There is nothing to compare with, or something cannot be read. `journalctl -u blob-snapshot-status` shows the cause."
          runbook_url: docs/operations.md#blobsnapshotstatusunchecked

      - alert: BlobSnapshotStatusNotRun
        # The range also finds a textfile that has disappeared.
        expr: time() - max_over_time(blob_snapshot_last_run_timestamp_seconds[7d]) > 3 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} last ran `blob-snapshot status` {{ $value | humanizeDuration }} ago"
          description: "Its verdict is out of date. Check `systemctl status blob-snapshot-status.timer blob-snapshot-status`."
          runbook_url: docs/operations.md#blobsnapshotstatusnotrun

      - alert: BlobSnapshotStatusAbsent
        # Nodes are scraped, and `status` has never run or its textfile is not collected.
        expr: |
          absent(blob_snapshot_last_run_timestamp_seconds)
            and on () count(blob_info_snapshot:serialize_duration_seconds)
        for: 3h
        labels: { severity: warning }
        annotations:
          summary: "no node reports the metrics of `blob-snapshot status`"
          description: "Run `systemctl enable --now blob-snapshot-status.timer`, and let node_exporter read /var/lib/blob-snapshot/blob-snapshot.prom."
          runbook_url: docs/operations.md#blobsnapshotstatusabsent
