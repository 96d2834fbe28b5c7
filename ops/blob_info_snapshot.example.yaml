# The hook's section of the storage node's configuration, with every setting at its default. See docs/lifecycle.md.
blob_info_snapshot_hook:
  # How to capture each boundary: `snapshot` writes a file from a RocksDB checkpoint, `live`
  # writes it from the running database, and `checkpoint` keeps only the checkpoint. A voting
  # node needs a file.
  mode: snapshot
  # The file format: `counted` is identical to Walrus's own files, and `sealed` adds a checksum.
  # A voting node needs `counted`.
  framing: counted
  # The number of seconds after which event processing continues without a snapshot of this
  # epoch.
  checkpoint_timeout_secs: 60
  # Whether to compute the content digest after each boundary, in the background.
  content_digest: true
  # Whether the hook computes each file's blob ID, in the background. A node that encodes the
  # file itself needs this only to sign attestations.
  blob_id: false
