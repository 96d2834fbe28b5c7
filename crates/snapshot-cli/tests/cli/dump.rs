//! `dump`: all rows, as JSON, CSV or Parquet.

use std::fs;

#[cfg(feature = "parquet")]
use parquet::file::reader::{FileReader as _, SerializedFileReader};
#[cfg(feature = "parquet")]
use parquet::record::{Field, Row};
use serde_json::Value;

use crate::convert::prepared;
use crate::support::{Outcome, checkpoint, fixture_bytes, run_in};

#[test]
fn dump_of_a_corrupt_snapshot_leaves_no_file() {
    let dir = prepared();
    let mut damaged = fixture_bytes("sealed.bin");
    let last = damaged.len() - 1;
    damaged[last] ^= 1;
    fs::write(dir.path().join("bad.bin"), damaged).expect("write");
    for output in ["x.csv", "x.jsonl.zst"] {
        let args = ["dump", "bad.bin", "-o", output];
        run_in(dir.path(), &args).refused(3, &["bad.bin", "checksum"]);
        assert!(!dir.path().join(output).exists(), "{output}");
    }
    let key = format!("0x{}", "00".repeat(32));
    run_in(dir.path(), &["get", "bad.bin", "--object-id", &key]).refused(3, &["checksum"]);
    run_in(dir.path(), &["dump", "sealed.bin", "-o", "counted.bin"]).refused(3, &["--force"]);
}

#[cfg(feature = "database")]
#[test]
fn dump_prints_every_row_once_and_applies_filters() {
    let dir = prepared();
    checkpoint(dir.path());
    let dump = |args: &[&str]| {
        let outcome = run_in(dir.path(), &[&["dump"], args].concat()).exits(0);
        lines(&outcome)
    };
    let all = dump(&["sealed.bin"]);
    assert_eq!(all.len(), 318);
    for input in ["counted.bin", "sealed.bin.zst", "checkpoint_epoch_11"] {
        let mut rows = dump(&[input]);
        assert_eq!(rows.len(), 318, "{input}");
        rows.retain(|row| !all.contains(row));
        assert!(rows.is_empty(), "{input}: {rows:?}");
    }
    let check = |args: &[&str], holds: &dyn Fn(&Value) -> bool| {
        let found = dump(&[&["counted.bin"], args].concat());
        assert_eq!(
            found.len(),
            all.iter().filter(|row| holds(row)).count(),
            "{args:?}"
        );
        assert!(
            !found.is_empty() && found.len() < all.len(),
            "{args:?} says nothing"
        );
        assert!(found.iter().all(holds), "{args:?}");
    };
    let end = |row: &Value| row["end_epoch"].as_u64();
    check(&["--expiring-before", "20"], &|row| {
        end(row).is_some_and(|end| end < 20)
    });
    check(&["--expiring-after", "20"], &|row| {
        end(row).is_some_and(|end| end > 20)
    });
    check(&["--certified", "yes"], &|row| {
        row["certified_epoch"].is_u64()
    });
    check(&["--certified", "no"], &|row| {
        row["certified_epoch"].is_null() && row["table"] != "storage_pool_info"
    });
    check(&["--table", "storage_pool_info"], &|row| {
        row["table"] == "storage_pool_info"
    });
    let pooled = all.iter().find(|row| row["storage_pool_id"].is_string());
    let pool = pooled.expect("a pooled row")["storage_pool_id"]
        .as_str()
        .expect("text");
    check(&["--pool-id", pool], &|row| {
        row["storage_pool_id"] == pool || row["key"] == pool
    });
}

#[cfg(all(feature = "database", feature = "parquet"))]
#[test]
fn dump_writes_the_same_values_as_csv_parquet_and_json() {
    let dir = prepared();
    for name in ["x.csv", "x.csv.zst", "x.parquet", "x.jsonl.zst"] {
        let args = ["dump", "counted.bin.zst", "-o", name];
        let text = run_in(dir.path(), &args).exits(0).text();
        assert_eq!(text, format!("wrote {name}: 318 rows\n"));
    }
    let rows = lines(&run_in(dir.path(), &["dump", "counted.bin"]).exits(0));
    let csv = fs::read_to_string(dir.path().join("x.csv")).expect("read");
    let packed = fs::read(dir.path().join("x.csv.zst")).expect("read");
    assert_eq!(
        zstd::stream::decode_all(&packed[..]).expect("decompress"),
        csv.as_bytes()
    );
    let mut csv = csv.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let header = csv.next().expect("a header");
    let file = fs::File::open(dir.path().join("x.parquet")).expect("open");
    let reader = SerializedFileReader::new(file).expect("a Parquet file");
    let mut columnar = reader.get_row_iter(None).expect("rows");
    for row in &rows {
        let cells = csv.next().expect("a line");
        let record = values(&columnar.next().expect("a row").expect("a sound row"));
        for (name, cell) in header.iter().zip(cells) {
            let expected = match row.get(*name).unwrap_or(&Value::Null) {
                Value::Null => String::new(),
                // A spreadsheet would take it for a formula.
                Value::String(text) if text.starts_with('-') => format!("'{text}"),
                Value::String(text) => text.clone(),
                other => other.to_string(),
            };
            assert_eq!(cell, expected, "{name}");
            let missing = Value::Null;
            assert_eq!(record[name], *row.get(*name).unwrap_or(&missing), "{name}");
        }
    }
    assert_eq!((csv.next(), columnar.count()), (None, 0));
}

/// A row of a Parquet file.
#[cfg(all(feature = "database", feature = "parquet"))]
fn values(row: &Row) -> Value {
    let value = |field: &Field| match field {
        Field::Null => Value::Null,
        Field::Str(text) => text.clone().into(),
        Field::UInt(number) => (*number).into(),
        Field::ULong(number) => (*number).into(),
        Field::Bool(flag) => (*flag).into(),
        other => panic!("unexpected type: {other}"),
    };
    let columns = row.get_column_iter();
    columns
        .map(|(name, field)| (name.clone(), value(field)))
        .collect()
}

#[cfg(all(feature = "database", feature = "parquet"))]
#[test]
fn dump_writes_a_parquet_file_only_for_a_valid_snapshot() {
    let dir = prepared();
    run_in(dir.path(), &["dump", "sealed.bin", "-o", "R.PARQUET"]).exits(0);
    let written = fs::read(dir.path().join("R.PARQUET")).expect("read");
    assert!(written.starts_with(b"PAR1"));
    let mut damaged = fixture_bytes("sealed.bin");
    *damaged.last_mut().expect("a trailer") ^= 1;
    fs::write(dir.path().join("bad.bin"), damaged).expect("write");
    run_in(dir.path(), &["dump", "bad.bin", "-o", "x.parquet"]).refused(3, &["checksum"]);
    assert!(!dir.path().join("x.parquet").exists());
}

/// The lines of JSON on standard output.
#[cfg(feature = "database")]
pub(crate) fn lines(outcome: &Outcome) -> Vec<Value> {
    let text = outcome.text();
    let parse = |line: &str| serde_json::from_str(line).expect("JSON");
    text.lines().map(parse).collect()
}
