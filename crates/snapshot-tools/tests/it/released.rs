//! The adapters of `compat.rs`, which released programs call. For format version 1, each gives the
//! same result as the current function. No other test may use them.

#![allow(deprecated, reason = "these tests stand for released programs")]

use std::convert::Infallible;

use serde_json::{Value, json};
use snapshot_format::{
    Decoder, Epoch, Event, Framing, Header, Item, SealedHeader, Table, VersionedDecoder,
};
use snapshot_tools::compare::{compare, compare_versioned};
use snapshot_tools::diff::{Collector, DiffError, diff};
use snapshot_tools::fingerprint::{
    DocumentError, Fingerprint, Fingerprinter, Focus, Prefix, VERSION, VersionedFingerprint,
};
use snapshot_tools::header::Origin;
use snapshot_tools::overview::checks::{checks, checks_versioned};
use snapshot_tools::overview::compare::{divergence, divergence_versioned};
use snapshot_tools::overview::{self, VersionedOverview};
use snapshot_tools::row::Row;
use snapshot_tools::rows::{RowSender, side_by_side};
use snapshot_tools::side::{Side, Sides};
use snapshot_tools::statistics::Statistics;
use snapshot_tools::table::AnyTable;

use crate::compare::next_range;
use crate::support::{
    ALL_KEYS, EPOCH, Numbers, Tables, differences, document, fingerprint, focus_on, sealed_header,
    send,
};

const OBJECTS: Table = Table::PerObjectBlobInfo;

fn node() -> Tables {
    Tables::at_boundary(70, 200)
}

/// Returns the tables of [`node`], with one object removed and another marked as deleted.
fn diverged_node() -> Tables {
    let mut tables = node();
    tables.objects.pop_first();
    let key = tables.keys()[7];
    tables.object(&key).deleted = true;
    tables
}

fn for_each_event(snapshot: &[u8], mut on_event: impl FnMut(&Event<'_>)) {
    let mut decoder = Decoder::new();
    decoder
        .push(snapshot, |event| on_event(&event))
        .expect("a valid snapshot");
}

fn for_each_item(snapshot: &[u8], mut on_item: impl FnMut(&Item<'_>)) {
    let mut decoder = VersionedDecoder::new();
    decoder
        .push(snapshot, |item| on_item(&item))
        .expect("a valid snapshot");
}

/// A collector for two sealed snapshots.
fn diff_collector() -> Collector {
    let header = (sealed_header(), Origin::Found);
    Collector::new(
        Sides {
            a: header,
            b: header,
        },
        Framing::Sealed,
    )
}

fn current_overview(tables: &Tables) -> VersionedOverview {
    let mut collector = overview::Collector::new(Origin::Found);
    for_each_item(&tables.sealed(), |item| collector.item(item));
    collector.finish_versioned().expect("a header")
}

#[test]
fn deprecated_and_current_apis_give_equal_fingerprints_for_format_version_1() {
    let snapshot = node().sealed();
    let prefix: Prefix = "ab".parse().expect("a prefix");
    for (old_focus, focus) in [
        (Focus::All, ALL_KEYS),
        (Focus::Range(OBJECTS, prefix), focus_on(OBJECTS, prefix)),
    ] {
        let current = fingerprint(&snapshot, focus);
        let mut fingerprinter = Fingerprinter::new(old_focus);
        for_each_event(&snapshot, |event| fingerprinter.event(event));
        let rows = fingerprinter.finish();
        let header = rows.header.expect("a header");
        let old = Fingerprint::new(
            current.input.clone(),
            current.kind,
            header,
            current.digests,
            rows,
        );

        let text = document(&current);
        assert_eq!(serde_json::to_vec(&old).expect("JSON"), text);
        assert_eq!(Fingerprint::parse(&text).expect("a fingerprint"), old);
        assert_eq!((old.rows(), old.focus()), (current.rows(), old_focus));
        assert_eq!(VERSION, current.version().number());
        assert_eq!(VersionedFingerprint::from(old), current);
    }
}

#[test]
fn deprecated_and_current_fingerprint_apis_select_the_same_key_ranges() {
    let snapshot = node().sealed();
    let prefix: Prefix = "ab".parse().expect("a prefix");
    for (old_focus, focus) in [
        (Focus::All, ALL_KEYS),
        (Focus::Range(OBJECTS, prefix), focus_on(OBJECTS, prefix)),
    ] {
        let current = fingerprint(&snapshot, focus);
        for (table, print) in current.tables.objects.iter() {
            let examined = print.range.as_ref().map(|range| range.prefix);
            assert_eq!(old_focus.of(table), examined, "{table}");
        }
    }
}

#[test]
fn deprecated_fingerprint_parser_rejects_format_version_2() {
    let text = document(&fingerprint(&node().with_marks(0).sealed(), ALL_KEYS));
    assert!(matches!(
        Fingerprint::parse(&text),
        Err(DocumentError::Version { got: 2 })
    ));
    assert!(serde_json::from_slice::<Fingerprint>(&text).is_err());

    // The version is reported even if the document has unknown fields.
    let mut value: Value = serde_json::from_slice(&text).expect("JSON");
    value["new"] = json!("field");
    let error = Fingerprint::parse(value.to_string().as_bytes()).expect_err("another version");
    assert!(
        matches!(error, DocumentError::Version { got: 2 }),
        "{error}"
    );
}

/// The fingerprints of `snapshots`, as a released program reads them.
fn old_fingerprints(snapshots: &[&[u8]]) -> Vec<Fingerprint> {
    let read = |snapshot: &&[u8]| {
        let text = document(&fingerprint(snapshot, ALL_KEYS));
        Fingerprint::parse(&text).expect("a fingerprint")
    };
    snapshots.iter().map(read).collect()
}

#[test]
fn deprecated_and_current_compare_functions_find_the_same_difference() {
    let snapshots: [&[u8]; 3] = [
        &node().sealed(),
        &node().counted(),
        &diverged_node().sealed(),
    ];
    let old = compare(&old_fingerprints(&snapshots));
    let current = compare_versioned(&snapshots.map(|snapshot| fingerprint(snapshot, ALL_KEYS)));
    assert_eq!(json!(old.epochs), json!(current));

    let (table, prefix) = next_range(&current[0].vote.groups[1].tables[0]).expect("a range");
    assert_eq!(table, AnyTable::Objects(OBJECTS));
    let next = old.epochs[0].groups[1].tables[0].next();
    assert_eq!(next, Some(Focus::Range(OBJECTS, prefix)));
}

#[test]
fn deprecated_compare_reports_agreement_only_if_epoch_rows_and_event_cursor_match() {
    let agrees_with =
        |other: &[u8]| compare(&old_fingerprints(&[&node().counted(), other])).agree();
    assert!(agrees_with(&node().sealed()));
    assert!(!agrees_with(&diverged_node().sealed()));

    let next_epoch = SealedHeader::offline(Epoch(EPOCH.0 + 1));
    assert!(!agrees_with(&node().snapshot(&Header::Sealed(next_epoch))));

    let mut other_cursor = SealedHeader::offline(EPOCH);
    other_cursor.event_cursor.event_id = Some(Numbers(1).event());
    other_cursor.event_cursor.element_index = 1;
    assert!(!agrees_with(
        &node().snapshot(&Header::Sealed(other_cursor))
    ));
}

#[test]
fn deprecated_and_current_diff_functions_find_the_same_differing_rows() {
    let (a, b) = (node().sealed(), diverged_node().sealed());
    let send_events = |snapshot: &[u8], mut sender: RowSender| {
        for_each_event(snapshot, |event| sender.event(event, &Table::ALL));
        sender.finish();
    };
    let mut collector = diff_collector();
    let mut found = Vec::new();
    let (_, result) = side_by_side(
        |rows| send_events(&a, rows),
        |rows| send_events(&b, rows),
        |a, b| {
            diff(a, b, Framing::Sealed, &mut collector, |row| {
                found.push(row.clone());
                Ok::<(), Infallible>(())
            })
        },
    )
    .expect("two threads");
    result.expect("both can be read");

    let (expected, summary) = differences(&a, &b);
    assert_eq!(collector.finish(), summary.base);
    assert_eq!((found.len(), expected.len()), (2, 2));
    for (old, current) in found.iter().zip(expected) {
        assert_eq!(AnyTable::Objects(old.table), current.table);
        assert_eq!((old.key, &old.fields), (current.key, &current.fields));
        assert_eq!(old.only(), current.only().map(|(side, _row)| side));
        for side in Side::ALL {
            let row = old.row(side).map(|record| Row::Object(old.key, *record));
            assert_eq!(row, current.rows[side]);
        }
    }
}

#[test]
fn deprecated_diff_function_rejects_a_snapshot_with_invalid_blob_marks() {
    let order = Framing::Sealed;
    let mut collector = diff_collector();
    let (_, result) = side_by_side(
        |rows| send(&node().with_marks(0).sealed(), order, rows),
        |rows| send(&node().with_marks(1).sealed(), order, rows),
        |a, b| diff(a, b, order, &mut collector, |_| Ok::<(), Infallible>(())),
    )
    .expect("two threads");
    assert!(matches!(result, Err(DiffError::Marks { side: Side::B })));
}

#[test]
fn deprecated_and_current_apis_give_equal_snapshot_statistics() {
    let snapshot = node().sealed();
    let mut old = Statistics::default();
    for_each_event(&snapshot, |event| old.event(event));
    let mut current = Statistics::default();
    for_each_item(&snapshot, |item| current.item(item));
    assert_eq!(old.finish(), current.finish_versioned().objects);
}

#[test]
fn deprecated_and_current_apis_give_equal_snapshot_overviews() {
    let mut collector = overview::Collector::new(Origin::Found);
    for_each_event(&node().sealed(), |event| collector.event(event));
    let old = collector.finish().expect("a header");
    let current = current_overview(&node());
    assert_eq!(old, current.base);
    assert_eq!(checks(&old), checks_versioned(&current));
}

#[test]
fn deprecated_and_current_apis_find_the_same_differences_between_snapshot_overviews() {
    let (a, b) = (
        current_overview(&node()),
        current_overview(&diverged_node()),
    );
    let old = divergence(&[&b.base, &a.base, &a.base]);
    assert_eq!((old, None), divergence_versioned(&[&b, &a, &a]));
}
