//! Correct and faulty nodes around the start of epoch 6, as inputs for the comparing commands.
//!
//! A node has its rows in several *forms*, such as a database, a checkpoint or a snapshot file. A
//! form is identified by its path in the node's directory, for example `db` or `counted.zst`.

use std::fs;

use snapshot_format::Table;
use snapshot_store::rocksdb::IteratorMode;

use crate::support::databases::{object_id, row};
use crate::support::real_node::Host;
pub(super) use crate::support::real_node::{CHECKPOINT, SNAPSHOT as FILE};

/// The state of a node's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// A correct node at the boundary.
    Right,
    /// A node at the boundary that has lost one row.
    LostRow,
    /// Like `LostRow`, but the node has lost a different row.
    OtherLostRow,
    /// A correct node that was stopped in epoch 4.
    Old,
    /// A correct node that was stopped some events after the boundary.
    Late,
}

impl State {
    pub(super) const fn is_wrong(self) -> bool {
        matches!(self, Self::LostRow | Self::OtherLostRow)
    }

    pub(super) const fn is_at_boundary(self) -> bool {
        !matches!(self, Self::Old | Self::Late)
    }
}

/// A host with a template directory for each [`State`], from which [`Fleet::add`] copies.
pub(super) struct Fleet {
    pub(super) host: Host,
}

impl Fleet {
    pub(super) fn new() -> Self {
        let fleet = Self {
            host: Host::without_peer(1),
        };
        fleet.create_at_boundary(State::Right, None);
        fleet.create_at_boundary(State::LostRow, Some(0));
        fleet.create_at_boundary(State::OtherLostRow, Some(9));

        let host = &fleet.host;
        host.unpack("behind", "Old/db");
        host.run("create Old/db --epoch 4 -o Old/sealed").exits(0);

        host.unpack("healthy", "Late/db");
        let table = Table::PerObjectBlobInfo.name();
        host.put("Late/db", table, object_id(1).as_bytes(), &row(1).encode());
        let last_event = 240_u64.to_le_bytes();
        host.put("Late/db", "latest_handled_event_index", b"", &last_event);
        host.run("create Late/db --epoch 6 --next-event-index 241 -o Late/sealed")
            .exits(0);
        fleet
    }

    /// Creates every form for `state`. `lost_row` is the index of a row to delete first.
    fn create_at_boundary(&self, state: State, lost_row: Option<usize>) {
        let host = &self.host;
        let path = |form: &str| format!("{state:?}/{form}");
        host.unpack("healthy", &path("db"));
        if let Some(position) = lost_row {
            let db = host.open(&path("db"));
            let table = db.cf_handle(Table::PerObjectBlobInfo.name());
            let table = table.expect("a table");
            let lost = db.iterator_cf(table, IteratorMode::Start).nth(position);
            let (key, _) = lost.expect("a row").expect("readable");
            db.delete_cf(table, key).expect("deleted");
        }

        let checkpoint = path(CHECKPOINT);
        // Unlike `checkpoint`, this copy gets no `BOUNDARY` file with the event cursor.
        let plain = path("plain/checkpoint_epoch_6");
        host.copy_database(&path("db"), &checkpoint);
        host.copy_database(&path("db"), &plain);
        host.write_boundary(&checkpoint, 1);
        for (source, form, options) in [
            (&checkpoint, "counted", "--framing counted"),
            (&checkpoint, "counted.zst", "--framing counted"),
            (&checkpoint, "sealed", "--framing sealed"),
            (
                &checkpoint,
                "version-2",
                "--framing counted --format-version 2",
            ),
            (&plain, "without-cursor", "--framing sealed"),
        ] {
            host.run(&format!("create {source} -o {} {options}", path(form)))
                .exits(0);
        }
        // `FILE` is inside the database directory, where `create` refuses to write.
        fs::rename(host.path(&path("counted")), host.path(&path(FILE))).expect("moved");
    }

    /// Copies `form` from the template for `state` into the directory `node`, and returns its path.
    /// The form `X.json` is the fingerprint of the form `X`, and the node gets both.
    pub(super) fn add(&self, node: &str, state: State, form: &str) -> String {
        let host = &self.host;
        let original = form.trim_end_matches(".json");
        let from = format!("{state:?}/{original}");
        let to = format!("{node}/{original}");
        if host.path(&from).is_dir() {
            host.copy_database(&from, &to);
        } else {
            fs::create_dir_all(host.path(&to).parent().expect("a node")).expect("created");
            fs::copy(host.path(&from), host.path(&to)).expect("copied");
        }

        let path = format!("{node}/{form}");
        let is_fingerprint = original != form;
        if is_fingerprint {
            // A fingerprint records its input's path. Using the template gives all nodes in
            // this state the same path, as most real nodes have.
            let fingerprint = host.run(&format!("fingerprint {from}")).exits(0);
            fs::write(host.path(&path), fingerprint.stdout).expect("written");
        }
        path
    }
}
