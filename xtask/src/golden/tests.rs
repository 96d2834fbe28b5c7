//! Unit tests of the code that generates the golden vectors, and that compares `snapshot-format`
//! with the Python decoder. `regen_golden_tests.rs` tests the whole command.

use super::*;

fn accepted() -> Vec<Vector> {
    let sh = repo::shell().unwrap();
    sh.change_dir(test_support::golden::path(""));
    accept::vectors(&sh).unwrap()
}

#[test]
fn golden_vector_generator_fails_if_a_format_version_has_no_vectors() {
    let mut accepted = accepted();
    accepted.retain(|vector| vector.format.directory() != "v2");
    let error = render(&accepted).unwrap_err().to_string();
    assert!(error.starts_with("v2 has no vectors"), "{error}");
}

/// The lines have the syntax of `rejected.txt`:
/// `FORMATS NAME [of BASE] | EDITS | ERROR PLACE | REQUIREMENTS | DESCRIPTION`.
#[test]
fn golden_vector_generator_fails_if_a_decoder_does_not_report_the_expected_error() {
    let accepted = accepted();
    let make = |line| reject::vectors(line, &accepted);
    let right = "sealed a | object.tag=02 | WrongTag object.tag | SF-074 | x";
    let made = make(right).unwrap();
    assert_eq!(made[0].path, "reject/sealed-a");

    // Each line is malformed, or expects an outcome that `snapshot-format` does not report.
    for wrong in [
        "sealed a | object.tag=02 | WrongMagic object.tag | SF-074 | x",
        "sealed a | object.tag=02 | WrongTag object.tag+1 | SF-074 | x",
        "sealed a | object.tag=02 | WrongTag pool@object.tag | SF-074 | x",
        "sealed a | object.tag=01 | WrongTag object.tag | SF-074 | x",
        "sealed a | object.gone=02 | WrongTag object.tag | SF-074 | x",
        "sealed a of gone | object.tag=02 | WrongTag object.tag | SF-074 | x",
        "sealed a | object.tag=02 | WrongTag object.tag | SF-074",
        "sealed a | object.tag=02 | accepted | SF-074 | x",
        "v9/sealed a | object.tag=02 | WrongTag object.tag | SF-074 | x",
        "other a | object.tag=02 | WrongTag object.tag | SF-074 | x",
    ] {
        assert!(make(wrong).is_err(), "{wrong}");
    }

    // The Python decoder must report the listed requirement.
    assert!(dump::dumps(&made).is_ok());
    let other_rule = make("sealed a | object.tag=02 | WrongTag object.tag | SF-075 | x").unwrap();
    assert!(dump::dumps(&other_rule).is_err());

    // If the Python decoder prints no rejection, `snapshot-format` must accept the file too.
    let mut accepted_too = accepted[0].clone();
    assert!(dump::agree(&accepted_too, "no verdict"));
    accepted_too.outcome = made[0].outcome.clone();
    assert!(!dump::agree(&accepted_too, "no verdict"));

    // Both decoders must report the same offset.
    let agrees = |place| {
        dump::agree(
            &made[0],
            &format!("<== rejected by SF-074: x at byte {place}: y"),
        )
    };
    let vector::Outcome::Rejected { offset, .. } = made[0].outcome else {
        panic!("it is rejected")
    };
    assert!(agrees(offset) && !agrees(offset + 1) && !agrees(offset - 1));
}

#[test]
fn comparison_of_the_rust_and_python_decoders_covers_every_header_and_row_field() {
    let mut by_hand = accepted();
    by_hand.retain(|vector| vector.path.ends_with("by-hand"));
    let files = by_hand.iter().map(|vector| vector.bytes.as_slice());
    let annotations = dump::annotate(files).unwrap();

    let mut ignored = BTreeSet::new();
    for (vector, annotation) in by_hand.iter().zip(annotations) {
        let fields = dump::fields(&annotation);
        meaning::compare(&vector.bytes, &fields).unwrap();

        // Change each field in turn, and record its name if the comparison does not notice.
        for (index, field) in fields.iter().enumerate() {
            let mut changed = fields.clone();
            changed[index].value.push('1');
            if meaning::compare(&vector.bytes, &changed).is_ok() {
                ignored.insert(field.path.rsplit('.').next().unwrap().to_owned());
            }
        }

        // A field that only the Python decoder reports is an error.
        let mut with_new_field = fields.clone();
        with_new_field.push(vector::Field {
            path: "header.new".to_owned(),
            ..fields[0].clone()
        });
        let error = meaning::compare(&vector.bytes, &with_new_field).unwrap_err();
        assert!(error.to_string().starts_with("header.new is missing in"));
    }

    let ignored: Vec<String> = ignored.into_iter().collect();
    let framing = "checksum count digest end header_len key_len len magic marker tag value_len";
    assert_eq!(ignored.join(" "), framing);
}
