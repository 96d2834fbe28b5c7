//! A restore to a directory that the node's configuration names in another way, or not at all.

use std::fs;
use std::os::unix::fs::symlink;

use crate::support::Outcome;
use crate::support::real_node::Host;

fn bootstrap(host: &Host, options: &str) -> Outcome {
    host.run(&format!(
        "bootstrap --config node.yaml --peer peer {options}"
    ))
    .exits(0)
}

fn next_steps(outcome: &Outcome) -> String {
    let text = outcome.text();
    text[text.find("next: ").expect("a next step")..].to_owned()
}

#[test]
fn bootstrap_tells_the_user_if_the_new_database_is_not_where_the_node_expects_it() {
    for exists in [true, false] {
        let host = Host::new(2);
        if exists {
            host.unpack("healthy", "db");
        }
        let storage_path = host.path("db").display().to_string();

        let dry_run = bootstrap(&host, "--db rehearsal --dry-run").stderr;
        assert!(dry_run.contains(&storage_path), "{dry_run}");
        // A path that does not exist here may be a container's.
        let is_warning = dry_run.contains("warning: the node's storage_path");
        assert_eq!(is_warning, exists, "{dry_run}");

        let next = next_steps(&bootstrap(&host, "--db rehearsal"));
        assert!(next.contains(&storage_path), "{next}");
        assert!(!next.contains("start the node"), "{next}");

        let result = bootstrap(&host, "--db second --json").json();
        assert_eq!(result["restore"]["other_storage_path"], *storage_path);
    }
}

#[test]
fn bootstrap_does_not_warn_if_the_nodes_storage_path_is_a_symlink_to_the_new_database() {
    for exists in [true, false] {
        let host = Host::new(2);
        fs::create_dir(host.path("disk")).expect("created");
        if exists {
            fs::create_dir(host.path("disk/walrus")).expect("created");
        }
        symlink("disk/walrus", host.path("db")).expect("linked");

        let outcome = bootstrap(&host, "--db ./disk/walrus/");
        assert!(
            !outcome.stderr.contains("storage_path"),
            "{}",
            outcome.stderr
        );
        assert!(next_steps(&outcome).starts_with("next: 1. start the node"));
    }
}

#[test]
fn bootstrap_does_not_warn_if_the_nodes_storage_path_is_a_path_inside_a_container() {
    let host = Host::new(2);
    let inside = host.path("container/opt/walrus");
    let inside = inside.display();
    let config =
        format!("storage_path: {inside}/db\nprotocol_key_pair:\n  path: {inside}/protocol.key\n");
    fs::write(host.path("node.yaml"), config).expect("written");
    fs::write(host.path("protocol.key"), "").expect("written");

    let outcome = bootstrap(&host, "--db db");
    assert!(
        !outcome.stderr.contains("storage_path"),
        "{}",
        outcome.stderr
    );
    assert!(next_steps(&outcome).starts_with("next: 1. start the node"));
}
