//! A restore that lacks the marks offers the answers as a way to add them.

use serde_json::json;

use super::{FILE, host, shell};
use crate::support::stand_in::StandIn;

#[test]
fn answers_are_offered_after_a_download_without_marks_and_add_them() {
    let host = host(1);
    host.run(&format!("publish {FILE} --to store")).exits(0);
    let printed = host.run(&format!("blob-id {FILE}")).exits(0).text();
    let blob_id = &printed[..43];
    let certified = json!([{ "epoch": 6, "blob_id": blob_id, "end_epoch": 59 }]);
    let chain = json!({ "epoch": 6, "shards": [10], "certified": certified });
    let servers = StandIn::start(&host.path(""), chain);

    let next_steps = |proof: &str| {
        let restore = format!("bootstrap --db new --from store --min-epoch 6 {proof}");
        let text = host.run(&restore).exits(0).text();
        let (_, steps) = text.split_once("next: ").expect("the next steps");
        steps.to_owned()
    };

    // No printed command drops the operator's own proof.
    let steps = next_steps(&format!("--expect-blob-id={blob_id}"));
    assert!(steps.contains("use `bootstrap --answers`"), "{steps}");
    assert!(!steps.contains("--answers ANSWERS"), "{steps}");
    shell(&host, "rm -r new");

    let url = &servers.url;
    let steps = next_steps(&format!("--certified --network testnet --sui-rpc {url}"));
    let mut commands = steps.split('`');
    let command = commands.find(|command| command.ends_with("--answers ANSWERS"));
    let (_, arguments) = command
        .expect(&steps)
        .split_once("blob-snapshot ")
        .expect(&steps);
    host.run(&arguments.replace("ANSWERS", "in")).exits(0);
    host.run("digest db new --format-version 2").exits(0);
}
