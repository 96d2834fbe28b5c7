//! The message of a test that fails after it has read a golden vector.

use crate::common::vectors;

#[test]
fn failed_golden_test_warns_against_changing_released_bytes() {
    const FAIL_AFTER: &str = "FAIL_AFTER";
    if let Ok(step) = std::env::var(FAIL_AFTER) {
        if step == "reading" {
            vectors::bytes("accept/sealed-empty.bin");
        }
        panic!("the child fails");
    }

    for (step, is_explained) in [("reading", true), ("nothing", false)] {
        let mut child = test_support::child(
            "failure::failed_golden_test_warns_against_changing_released_bytes",
        );
        let output = child.env(FAIL_AFTER, step).output().unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(stderr.contains("the child fails"), "{stderr}");
        let has_message = stderr.contains(test_support::golden::RELEASED);
        assert_eq!(has_message, is_explained, "{stderr}");
    }
}
