# Alerts that span weeks. A coarse evaluation interval keeps these tests fast.
rule_files: [../blob_info_snapshots.rules.yml]
evaluation_interval: 4h
tests:
  - name: certification stalls after 15 days, but not on a network without it
    interval: 4h
    input_series:
      - { series: 'walrus_blob_info_snapshot_last_certified_epoch{instance="a"}', values: '11x91' }
      - { series: 'walrus_blob_info_snapshot_last_certified_epoch{instance="b"}', values: '11x5 12x85' }
      - { series: 'walrus_blob_info_snapshot_last_certified_epoch{instance="c"}', values: '0x91' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15d
        exp_samples: [{ labels: '{alertname="BlobInfoSnapshotCertificationStalls",instance="a"}', value: 1 }]
