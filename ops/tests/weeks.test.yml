# Alerts that span days. A coarse evaluation interval keeps these tests fast.
rule_files: [../blob_info_snapshots.rules.yml]
evaluation_interval: 1h
tests:
  - name: certification stalls once for a network, when an epoch has ended without it
    interval: 1h
    input_series:
      - { series: 'walrus_current_epoch{job="stalled",instance="a"}', values: '12x10 13x400' }
      - { series: 'walrus_blob_info_snapshot_last_certified_epoch{job="stalled",instance="a"}', values: '11x410' }
      - { series: 'walrus_blob_info_snapshot_last_certified_epoch{job="stalled",instance="b"}', values: '11x410' }
      - { series: 'walrus_blob_info_snapshot_uncertified_total{job="stalled",instance="a"}', values: '0x10 1x400' }
      # This node was late at one boundary, and already saw that epoch's certification.
      - { series: 'walrus_current_epoch{job="late",instance="c"}', values: '11x10 12x400' }
      - { series: 'walrus_blob_info_snapshot_last_certified_epoch{job="late",instance="c"}', values: '11x410' }
      - { series: 'walrus_current_epoch{job="never",instance="d"}', values: '12x410' }
      - { series: 'walrus_blob_info_snapshot_last_certified_epoch{job="never",instance="d"}', values: '0x410' }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10h
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 13h
        exp_samples: [{ labels: '{alertname="BlobInfoSnapshotCertificationStalls",job="stalled"}', value: 1 }]
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 17d
        exp_samples: [{ labels: '{alertname="BlobInfoSnapshotCertificationStalls",job="stalled"}', value: 1 }]

  - name: pending for a day is an alert, unless the node was repaired
    interval: 1h
    input_series:
      - { series: 'blob_snapshot_status{instance="a",node="waits",status="pending"}', values: '1x10 0 1x20' }
      - { series: 'blob_snapshot_status{instance="a",node="waits",status="unchecked"}', values: '0x10 1 0x20' }
      - { series: 'blob_snapshot_repaired{instance="a",node="waits"}', values: '0x32' }
      - { series: 'blob_snapshot_status{instance="a",node="repaired",status="pending"}', values: '1x32' }
      - { series: 'blob_snapshot_repaired{instance="a",node="repaired"}', values: '1x32' }
      - { series: 'blob_snapshot_status{instance="b",status="pending"}', values: '1x20 0 1x10' }
      - { series: 'blob_snapshot_status{instance="b",status="agrees"}', values: '0x20 1 0x10' }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 23h
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: [{ labels: '{alertname="BlobSnapshotStatusPending",node="waits"}', value: 1 }]

  - name: a node that could not recover for a day is an alert, also if a run wrote no gauge
    interval: 1h
    input_series:
      - { series: 'blob_snapshot_recoverable{instance="a",node="x"}', values: '0x10 stale 0x20' }
      - { series: 'blob_snapshot_recoverable{instance="a",node="ready"}', values: '1x32' }
      - { series: 'blob_snapshot_recoverable{instance="healed"}', values: '0x20 1 0x10' }
      - { series: 'blob_snapshot_recoverable{instance="no peers now"}', values: '0x10 stale' }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 23h
        exp_samples: []
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: [{ labels: '{alertname="BlobSnapshotNotRecoverable",node="x"}', value: 1 }]

  - name: a node whose status has stopped still has one alert after a week
    interval: 1h
    input_series:
      - { series: 'walrus_blob_info_snapshot_serialize_duration_seconds{instance="a:9184"}', values: '1x200' }
      - { series: 'blob_snapshot_last_run_timestamp_seconds{instance="a:9100"}', values: '0+3600x200' }
      - { series: 'walrus_blob_info_snapshot_serialize_duration_seconds{instance="b:9184"}', values: '1x200' }
      - { series: 'blob_snapshot_last_run_timestamp_seconds{instance="b:9100"}', values: '0+3600x10' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 7d
        exp_samples: [{ labels: '{alertname="BlobSnapshotStatusNotRun",instance="b:9100"}', value: 1 }]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8d
        exp_samples: [{ labels: '{alertname="BlobSnapshotStatusAbsent",instance="b:9184"}', value: 1 }]
