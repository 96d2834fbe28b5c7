//! Commands report a file that newer software wrote, preserve it, and still use the other files.
//!
//! [`KINDS`] lists every kind of file that the commands store or publish, and `stores` has the
//! cases with several epochs or nodes. The hook has its own tests, in `newer_node.rs`.

mod stores;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use self::Change::{Byte, Field};
use crate::support::databases::database_with_wal;
use crate::support::ten_shards::command;
use crate::support::{Outcome, TempDir, checkpoint, fixture_bytes, names, temp_dir};

/// A version or variant that no release knows.
const UNKNOWN: u8 = 127;

/// Changes the last byte of the format version, in a snapshot or a list of invalid blobs.
const VERSION: Change = Byte(7);
/// Changes the enum variant of the counted fixture's first row, as adding a field to rows would.
const VARIANT: Change = Byte(106);

const PUBLISH_NODE: &str = "publish --config node.yaml --to store";
const PUBLISH_SIGNED: &str = "publish 11.bin --certificate certificate.json --committee \
    committee.json --invalid-blobs list --invalid-blobs-certificate list.json --to store --force";
const PUBLISH_OTHER: &str = "publish other.bin --to store --force";
const PUBLISH_NEXT: &str = "publish 12.bin --to store";
const PRUNE: &str = "prune store --keep 1";
const FETCH: &str = "fetch --peer store --epoch 11 -o fetched.bin --force";
const FETCH_SIGNED: &str = "fetch --from store --committee committee.json -o fetched.bin --force";
const STATUS: &str = "status --config node.yaml --state state --peer peer --n-shards 10";

/// A kind of file, and what newer software may change in it.
struct Kind {
    /// The file in a [`Host`].
    file: &'static str,
    /// An unknown version, and an unknown field if the format has room for one.
    changes: &'static [Change],
    /// The commands that must report that newer software wrote the file.
    called_newer_by: &'static [&'static str],
    /// The commands that must still succeed.
    unaffected: &'static [&'static str],
}

/// An edit that makes a file look as if newer software wrote it.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// Sets the byte at this offset to [`UNKNOWN`].
    Byte(usize),
    /// Sets the JSON field at this path to [`UNKNOWN`]; `*` is an object's first field. In a string
    /// such as `blob-snapshot-catalog-1`, only the version number changes.
    Field(&'static str),
}

const KINDS: &[Kind] = &[
    // The operator's files.
    Kind {
        file: "11.bin",
        changes: &[VERSION, VARIANT],
        called_newer_by: &[
            "verify 11.bin",
            "inspect 11.bin",
            "digest 11.bin",
            "diff 12.bin 11.bin",
            "restore 11.bin --db db --replace-tables",
            "publish 11.bin --to store",
        ],
        unaffected: &[],
    },
    Kind {
        file: "chunks/part.chunk-0-of-2",
        changes: &[VERSION],
        called_newer_by: &["join chunks/part.chunk-0-of-2 chunks/part.chunk-1-of-2 -o joined.bin"],
        unaffected: &[],
    },
    Kind {
        file: "list",
        changes: &[VERSION],
        called_newer_by: &[
            "verify list",
            "restore 11.bin --db new --invalid-blobs list",
        ],
        unaffected: &[],
    },
    Kind {
        file: "fingerprint.json",
        changes: &[
            Field("fingerprint"),
            Field("future"),
            Field("tables/future"),
        ],
        called_newer_by: &["compare fingerprint.json 11.bin"],
        unaffected: &[],
    },
    Kind {
        file: "attestation.json",
        changes: &[Field("version"), Field("statement/future")],
        called_newer_by: &["certify attestation.json --committee committee.json -o new.json"],
        unaffected: &[],
    },
    Kind {
        file: "certificate.json",
        changes: &[Field("version"), Field("statement/future")],
        called_newer_by: &[PUBLISH_SIGNED],
        unaffected: &[],
    },
    Kind {
        file: "list.json",
        changes: &[Field("version"), Field("statement/future")],
        called_newer_by: &[PUBLISH_SIGNED],
        unaffected: &[],
    },
    Kind {
        file: "committee.json",
        changes: &[Field("version"), Field("members/0/future")],
        called_newer_by: &[FETCH_SIGNED],
        unaffected: &[],
    },
    // A store.
    Kind {
        file: "store/catalog.json",
        changes: &[Field("format")],
        called_newer_by: &[PUBLISH_NODE, PUBLISH_NEXT, PRUNE, FETCH],
        unaffected: &[],
    },
    Kind {
        file: "store/catalog.json",
        changes: &[Field("nodes/*/11/version")],
        called_newer_by: &[PUBLISH_NODE, PUBLISH_OTHER, PRUNE],
        unaffected: &[PUBLISH_NEXT, PRUNE],
    },
    Kind {
        file: "store/catalog.json",
        changes: &[
            Field("future"),
            Field("snapshots/0/future"),
            Field("invalid_blobs/0/future"),
            Field("nodes/*/11/future"),
        ],
        called_newer_by: &[],
        unaffected: &[PUBLISH_NODE, PUBLISH_NEXT, PRUNE, FETCH],
    },
    Kind {
        file: "store/11/snapshot_epoch_11.bin",
        changes: &[VERSION],
        called_newer_by: &[PUBLISH_NODE, PUBLISH_SIGNED, PUBLISH_OTHER, PRUNE],
        unaffected: &[PUBLISH_NEXT, PRUNE],
    },
    Kind {
        file: "store/11/snapshot_epoch_11.meta",
        changes: &[Byte(32)],
        called_newer_by: &[PUBLISH_SIGNED, PUBLISH_OTHER, PRUNE],
        unaffected: &[FETCH, PUBLISH_NEXT, PRUNE],
    },
    Kind {
        file: "store/11/snapshot_epoch_11.invalid-blobs",
        changes: &[VERSION],
        called_newer_by: &[
            PUBLISH_NODE,
            PUBLISH_SIGNED,
            PUBLISH_OTHER,
            PRUNE,
            FETCH_SIGNED,
            "bootstrap --peer store --db new",
        ],
        unaffected: &[PUBLISH_NEXT, PRUNE],
    },
    Kind {
        file: "store/11/snapshot_epoch_11.cert.json",
        changes: &[Field("version"), Field("statement/future")],
        called_newer_by: &[PUBLISH_SIGNED, PUBLISH_OTHER, PRUNE, FETCH_SIGNED],
        unaffected: &[PUBLISH_NODE, FETCH, PUBLISH_NEXT, PRUNE],
    },
    Kind {
        file: "store/11/snapshot_epoch_11.invalid-blobs.cert.json",
        changes: &[Field("version"), Field("statement/future")],
        called_newer_by: &[PUBLISH_SIGNED, PUBLISH_OTHER, PRUNE],
        unaffected: &[PUBLISH_NODE, FETCH, PUBLISH_NEXT, PRUNE],
    },
    // A node's database.
    Kind {
        file: "db/blob_info_snapshots/snapshot_epoch_11.bin",
        changes: &[VERSION, VARIANT],
        called_newer_by: &[STATUS, PUBLISH_NODE],
        unaffected: &[],
    },
    Kind {
        file: "checkpoint_epoch_11/BOUNDARY",
        changes: &[Field("format_version"), Field("future")],
        called_newer_by: &[
            "digest checkpoint_epoch_11",
            "create checkpoint_epoch_11 -o new.bin",
        ],
        unaffected: &[],
    },
    Kind {
        file: "restored/blob_info_snapshots/RESTORED_SNAPSHOT",
        changes: &[VERSION, VARIANT],
        called_newer_by: &["publish --config restored.yaml --to empty"],
        unaffected: &["check restored"],
    },
    // These files have no version, and only gain fields.
    Kind {
        file: "restored/TABLES_ORIGIN",
        changes: &[Field("version"), Field("future")],
        called_newer_by: &[],
        unaffected: &[
            "publish --config restored.yaml --to empty",
            "status --config restored.yaml --state state --peer peer --n-shards 10",
        ],
    },
    Kind {
        file: "state/status.json",
        changes: &[Field("version"), Field("future")],
        called_newer_by: &[],
        unaffected: &[STATUS],
    },
    Kind {
        file: "state/database.json",
        changes: &[Field("version"), Field("future")],
        called_newer_by: &[],
        unaffected: &[STATUS],
    },
    Kind {
        file: "state/peers.json",
        changes: &[Field("version"), Field("future")],
        called_newer_by: &[],
        unaffected: &[STATUS],
    },
];

#[test]
fn commands_leave_each_kind_of_file_from_a_future_release_unchanged() {
    let host = Host::new();
    let saved = temp_dir();
    copy_tree(host.0.path(), saved.path());

    let mut failures = Vec::new();
    for kind in KINDS {
        for &change in kind.changes {
            host.reset(saved.path());
            let changed = host.change(kind.file, change);
            let mut fail =
                |what: String| failures.push(format!("{} {change:?}: {what}", kind.file));

            for line in kind.called_newer_by {
                let outcome = host.run(line);
                let printed = outcome.text() + &outcome.stderr;
                if !printed.contains("newer") || printed.contains("aside") {
                    fail(format!("`{line}` does not call it newer: {printed}"));
                }
            }
            for line in kind.unaffected {
                let outcome = host.run(line);
                if outcome.code != Some(0) {
                    fail(format!("`{line}` fails: {}", outcome.stderr));
                }
            }
            if !host.still_has(kind.file, change, &changed) {
                fail("it was changed".to_owned());
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn forward_compatibility_tests_cover_the_files_that_publish_status_and_restore_write() {
    let host = Host::new();
    for dir in ["store", "store/11", "state", "restored/blob_info_snapshots"] {
        for name in names(&host.path(dir)) {
            let file = format!("{dir}/{name}");
            let is_listed = KINDS.iter().any(|kind| kind.file == file);
            let is_copy_of_record = name.starts_with("TABLES_ORIGIN-");
            let is_file = host.path(&file).is_file();
            assert!(is_listed || is_copy_of_record || !is_file, "{file}");
        }
    }
}

/// A directory with a file of each kind. The node `db` has published epoch 11 to `store`, with both
/// certificates, and `peer` has the same snapshot. `other.bin` has other rows for that epoch.
struct Host(TempDir);

impl Host {
    fn new() -> Self {
        let host = Self(temp_dir());
        fs::rename(database_with_wal(host.0.path()), host.path("db")).expect("moved");
        for dir in ["db/blob_info_snapshots", "store", "peer", "empty", "chunks"] {
            fs::create_dir(host.path(dir)).expect("created");
        }
        host.configure("node.yaml", "db", "");
        host.configure("restored.yaml", "restored", "");
        host.write("db/blob_info_snapshots/snapshot_epoch_11.bin", snapshot(11));
        host.write("11.bin", snapshot(11));
        host.write("12.bin", snapshot(12));
        let mut other = snapshot(11);
        other[139] ^= 1;
        host.write("other.bin", other);

        checkpoint(host.0.path());
        host.write("checkpoint_epoch_11/BOUNDARY", boundary_record());
        host.write("sealed.bin", fixture_bytes("sealed.bin"));
        let fingerprint = host.run("fingerprint 11.bin").exits(0).stdout;
        host.write("fingerprint.json", fingerprint);
        host.run("split sealed.bin --max-chunk-size 32KiB -o chunks/part")
            .exits(0);

        host.run(PUBLISH_NODE).exits(0);
        host.write(
            "list",
            host.read("store/11/snapshot_epoch_11.invalid-blobs"),
        );
        host.sign();
        for line in [
            PUBLISH_SIGNED,
            "publish 11.bin --invalid-blobs list --to peer",
            "restore 11.bin --db restored --invalid-blobs list",
            STATUS,
        ] {
            host.run(line).exits(0);
        }
        host
    }

    /// Certifies the snapshot and its list with a committee of one member.
    fn sign(&self) {
        self.write("key", "BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj");
        fs::set_permissions(self.path("key"), Permissions::from_mode(0o600)).expect("changed");
        self.run("attest 11.bin --key key --network mainnet -o attestation.json")
            .exits(0);
        let attest_list = "attest list --key key --network mainnet -o list.json";
        crate::support::command(self.0.path(), attest_list).exits(0);

        let key = &self.json("attestation.json")["public_key"];
        let member = json!({"name": "only", "public_key": key, "weight": 10});
        let committee =
            json!({"network": "mainnet", "epoch": 11, "n_shards": 10, "members": [member]});
        self.write("committee.json", committee.to_string());
        self.run("certify attestation.json --committee committee.json -o certificate.json")
            .exits(0);
    }

    /// Writes a node configuration for the database `db` to `file`.
    fn configure(&self, file: &str, db: &str, extra_yaml: &str) {
        let db = self.path(db);
        self.write(
            file,
            format!("storage_path: {}\n{extra_yaml}", db.display()),
        );
    }

    /// Replaces all files with the copies in `saved`. The directory keeps its path, because the
    /// node configurations contain that path.
    fn reset(&self, saved: &Path) {
        fs::remove_dir_all(self.0.path()).expect("removed");
        fs::create_dir(self.0.path()).expect("created");
        copy_tree(saved, self.0.path());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).expect(name)
    }

    fn json(&self, name: &str) -> Value {
        serde_json::from_slice(&self.read(name)).expect("JSON")
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path(name), bytes).expect("written");
    }

    #[track_caller]
    fn run(&self, line: &str) -> Outcome {
        command(self.0.path(), line)
    }

    /// Applies `change` to `file`, and returns its new content.
    fn change(&self, file: &str, change: Change) -> Vec<u8> {
        let mut bytes = self.read(file);
        match change {
            Byte(offset) => bytes[offset] = UNKNOWN,
            Field(path) => {
                let mut document = self.json(file);
                let field = field_at(&mut document, path);
                *field = match field.as_str() {
                    Some(name) => json!(name.replace("-1", &format!("-{UNKNOWN}"))),
                    None => json!(UNKNOWN),
                };
                bytes = document.to_string().into_bytes();
            }
        }
        self.write(file, &bytes);
        bytes
    }

    /// Whether `change` is still in `file`, whose content was `changed` right after the edit. In a
    /// JSON file, only the changed field is compared.
    fn still_has(&self, file: &str, change: Change, changed: &[u8]) -> bool {
        let Field(path) = change else {
            return fs::read(self.path(file)).is_ok_and(|bytes| bytes == changed);
        };
        let mut expected = serde_json::from_slice(changed).expect("JSON");
        field_at(&mut self.json(file), path) == field_at(&mut expected, path)
    }
}

/// The field at `path`, which is created if it is missing.
fn field_at<'a>(document: &'a mut Value, path: &str) -> &'a mut Value {
    path.split('/').fold(document, |parent, name| match parent {
        Value::Array(items) => &mut items[name.parse::<usize>().expect("an index")],
        Value::Object(fields) => match name {
            "*" => fields.values_mut().next().expect("a field"),
            _ => fields.entry(name).or_insert(Value::Null),
        },
        _ => panic!("{path} leads through {parent}"),
    })
}

/// The counted fixture with another epoch.
fn snapshot(epoch: u32) -> Vec<u8> {
    let mut bytes = fixture_bytes("counted.bin");
    bytes[9..13].copy_from_slice(&epoch.to_le_bytes());
    bytes
}

/// The file `BOUNDARY` that the hook writes for the fixtures' checkpoint.
pub(crate) fn boundary_record() -> Vec<u8> {
    let file = crate::support::fixture("counted.bin");
    let reader = snapshot_file::SnapshotReader::open(&file).expect("a snapshot");
    let cursor = reader.header().event_cursor();
    let record = snapshot_file::BoundaryRecord {
        epoch: reader.header().epoch(),
        event_id: cursor.event_id.expect("an event"),
        event_index: cursor.element_index - 1,
    };
    record.encode_versioned(reader.version()).expect("encoded")
}

/// Copies a directory recursively. Modification times are preserved, because `publish` uses them to
/// recognize the files that a node has already published.
fn copy_tree(from: &Path, to: &Path) {
    for name in names(from) {
        let source = from.join(&name);
        let target = to.join(&name);
        if source.is_dir() {
            fs::create_dir(&target).expect("created");
            copy_tree(&source, &target);
            continue;
        }
        fs::copy(&source, &target).expect("copied");
        let modified = source.metadata().and_then(|metadata| metadata.modified());
        fs::File::open(target)
            .and_then(|file| file.set_modified(modified?))
            .expect("the time is set");
    }
}
