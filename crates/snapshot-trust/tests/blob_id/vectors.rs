//! Blob IDs that were computed by Walrus.

use crate::{metadata, pattern};

fn check(count: u16, blob: &[u8], expected: &str) {
    let id = metadata(blob, count).blob_id().to_string();
    assert_eq!(id, expected, "{} bytes for {count} shards", blob.len());
}

/// Bytes that count up from `seed`.
fn counting(length: usize, seed: usize) -> Vec<u8> {
    (0..length).map(|i| (i + seed) as u8).collect()
}

#[test]
fn blob_id_matches_walrus_for_short_texts() {
    let text = b"walrus blob id v1 regression test";
    check(10, text, "RcU82Mwf-CFkv1LaI_2qcpANwpGUuG3TMwnVzZxD2kY");
    let metadata = metadata(text, 10);
    let pair = metadata.pairs()[0];
    assert_eq!(
        hex::encode(pair.primary),
        "e72fef473a7821fd33d556b2c2cee51481e6198fbccc8904232ae517c25b507f"
    );
    assert_eq!(
        hex::encode(pair.secondary),
        "3e97b1aacf9199e3d46a777da0c6026de6aede8aeb509e53a5df0b01a5beacd2"
    );
    assert_eq!(
        metadata.root_hash().to_string(),
        "dc3457c94140737f55ccfba619f79c96928f3845da745142c7c8e23396eedf88"
    );
    let text = b"some other string";
    check(1000, text, "M4hsZGQ1oCktdzegB6HnI6Mi28S2nqOPHxK-W7_4BUk");
}

#[test]
fn blob_id_matches_walrus_for_empty_blobs() {
    for (count, expected) in [
        (4, "CmzciFdWJP1IIM-rD3cqXlVBXYM0fpAfHahZBvkaZUI"),
        (7, "MLmg-XjRbksCtNo63_AoaVrlezO27Rb9Zns8EUOn3E8"),
        (13, "AV-rO6QqINycpV851AiJqgcnI7Vwf4aK2rWvZCVyrR8"),
        (1000, "3GPQL3HZNnFhN_F7l5Aa-X1VOtAKwIsg9zuWk8R81v4"),
    ] {
        check(count, &[], expected);
    }
}

#[test]
fn blob_id_matches_walrus_for_small_blobs_on_mainnet() {
    for (blob, expected) in [
        (vec![42], "0niAAmr9-Q_YFFeP-P6wFZtbwUhk-b7hPwAfCPvW2VE"),
        (vec![0; 1000], "rJL4lspyN0zWTbMDnPGLIJSPbLBeCplfOuyIm05AhdU"),
        (
            vec![0xff; 1000],
            "8mzGoDlAnqk6s5W2teu28iilOet8TJ_8O4Mwc2jQMkE",
        ),
        (
            counting(64, 64),
            "pF3O9UP27CNCii7tgZk1XXNdjvp12h7s3576OvY-JZ8",
        ),
        (
            counting(100, 1),
            "5a9PFTKPcQ4DbDE-2MDwT5B38qkTxhHaKgfM1xKzmU4",
        ),
        (
            counting(4096, 4096),
            "hxwiGUrFX3dLC6I_zpMq8XBUpA1iT_RK_q2Tf1b3f6s",
        ),
        (
            counting(100_000, 123),
            "5mAQjSq3hwcpxdqrIPL9ACnCJuTNt3fS_E6TCOZQntM",
        ),
    ] {
        check(1000, &blob, expected);
    }
}

#[test]
fn blob_id_matches_walrus_for_various_symbol_sizes() {
    for (length, expected) in [
        (1, "B8JP-LX6iddHMffJGU7HUxEBtx8WuYjCG1wLOtLWo8A"),
        (55, "-Z6sGPuxK3qGZt5fnxlQ68An2SiPzU4kp8HGBTePrSk"),
        (56, "94PCuCLUB3MYUu7DegpEfDBlNYjWytph5Tlj05vhdMs"),
        (57, "AsLDmjBxnsSoZZ0zWV9hXYoFQ8OTqYsXR8UxpC3wdCQ"),
        (1792, "KNrzDRr6YV11_a-AL8mKvuG68WQk00h4mUKBe4FC5o8"),
        (1793, "sWJBypaEROEHjd8raugA-XBFqAUiLMQ1rSG8HfWj-fM"),
        (40_000, "su-uQa2pnrTYHOYlKZToVFmQLyHERTAJGZXyrAKdJM4"),
    ] {
        check(10, &pattern(length), expected);
    }
}

#[test]
fn blob_id_matches_walrus_for_large_blobs_on_mainnet() {
    let blob = pattern(1_000_000);
    check(1000, &blob, "0DBoOP8kw1yYG0m_CKWs12YzwHzFjRcoOjFJuqqzM-s");
    let blob = pattern(4_000_000).repeat(8);
    check(1000, &blob, "6vwOhRUFNsH_pdVgK0KM2HObK1E_QQu2pbJvC2pZxvg");
}

#[test]
fn blob_id_matches_walrus_for_node_snapshots() {
    let counted = include_bytes!("../../../snapshot-store/tests/fixtures/node-b/counted.bin");
    let sealed = include_bytes!("../../../snapshot-store/tests/fixtures/node-b/sealed.bin");
    for (count, of_counted, of_sealed) in [
        (
            4,
            "I0iosHfdoV2z4PjhMYP4ajp00QfIN5ozN8v_dNr7_FA",
            "TvBB6eiVpqdIyRAbunAwyX2DSfTdxvd_9X75OBb5itg",
        ),
        (
            7,
            "rY7tiRUmRHlFMo7jsW1ua0Kb5bsb9fuHVENB4taut3U",
            "fDyYwfxarXJjtIyFLIf4NehMUyaAL5tdOKsDpvfzB4g",
        ),
        (
            10,
            "T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U",
            "rkeIYAnib2QcJvPI5t2UbeKUhp-fW5199yFyD1mOTRo",
        ),
        (
            13,
            "d6i5tDer8L7ZNzrbNwncz0zf7-UGBpg4-GX3XW8vBd0",
            "RrhcBESN0jAIJZW_kRG7pEo11qSolLUWqYQ7caAJJUw",
        ),
        (
            100,
            "PxUaCkkwD9QPLsmAxd_6g7j4mFhZE5-W3jPAkFrcZAs",
            "TQp0D0vo45UycQp9e-zwC81qVulb32c1m5pH8ZBi4Kk",
        ),
        (
            1000,
            "CCY2Fy53ovbxPXTl9mFw3t6jDpG8YT6mJwTDyMVSU2w",
            "G79Tew1cQEL2Sumpg11eM-zaZvKMEBjsJjLHHgzuTqs",
        ),
    ] {
        check(count, counted, of_counted);
        check(count, sealed, of_sealed);
    }
}
