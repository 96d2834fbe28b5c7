//! Tests that need the generator's private parts. `regen_golden_tests.rs` tests the command.

use super::*;

fn accepted() -> Vec<Vector> {
    let sh = repo::shell().unwrap();
    sh.change_dir(test_support::golden::path(""));
    accept::vectors(&sh).unwrap()
}

#[test]
fn version_without_vectors_is_an_error() {
    let mut accepted = accepted();
    accepted.retain(|vector| vector.format.directory() != "v2");
    let error = render(&accepted).unwrap_err().to_string();
    assert!(error.starts_with("v2 has no vectors"), "{error}");
}

#[test]
fn both_decoders_must_say_what_a_line_says() {
    let accepted = accepted();
    let make = |line| reject::vectors(line, &accepted);
    let right = "sealed a | object.tag=02 | WrongTag object.tag | SF-074 | x";
    let made = make(right).unwrap();
    assert_eq!(made[0].path, "reject/sealed-a");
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

    assert!(dump::dumps(&made).is_ok());
    let other_rule = make("sealed a | object.tag=02 | WrongTag object.tag | SF-075 | x").unwrap();
    assert!(dump::dumps(&other_rule).is_err());
    let mut accepted_too = accepted[0].clone();
    assert!(dump::agree(&accepted_too, "no verdict"));
    accepted_too.outcome = made[0].outcome.clone();
    assert!(!dump::agree(&accepted_too, "no verdict"));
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
fn meaning_covers_every_field_of_headers_and_rows() {
    let mut by_hand = accepted();
    by_hand.retain(|vector| vector.path.ends_with("by-hand"));
    let files = by_hand.iter().map(|vector| vector.bytes.as_slice());
    let annotations = dump::annotate(files).unwrap();

    let mut ignored = BTreeSet::new();
    for (vector, annotation) in by_hand.iter().zip(annotations) {
        let fields = dump::fields(&annotation);
        meaning::compare(&vector.bytes, &fields).unwrap();

        for (index, field) in fields.iter().enumerate() {
            let mut changed = fields.clone();
            changed[index].value.push('1');
            if meaning::compare(&vector.bytes, &changed).is_ok() {
                ignored.insert(field.path.rsplit('.').next().unwrap().to_owned());
            }
        }

        let mut more = fields.clone();
        more.push(vector::Field {
            path: "header.new".to_owned(),
            ..fields[0].clone()
        });
        let error = meaning::compare(&vector.bytes, &more).unwrap_err();
        assert!(error.to_string().starts_with("header.new is missing in"));
    }

    let ignored: Vec<String> = ignored.into_iter().collect();
    let framing = "checksum count digest end header_len key_len len magic marker tag value_len";
    assert_eq!(ignored.join(" "), framing);
}
