//! A container's configuration on its host, and the healthy layouts that resemble it.

use std::fs;
use std::os::unix::fs::symlink;

use crate::support::Outcome;
use crate::support::real_node::Host;

const WARNING: &str = "may be a container's path";

/// The settings that name files, in the node's own configuration and in the manual's file for a
/// host. `ROOT/` stands for the test's directory.
const NODE_FILE: &str = "protocol_key_pair:\n  path: ROOT/opt/walrus/config/protocol.key
sui:\n  wallet_config: ROOT/opt/walrus/config/sui.yaml";
const HOST_FILE: &str = "sui:\n  wallet_config: ROOT/opt/walrus/config/sui.yaml";
const RELATIVE_KEYS: &str = "protocol_key_pair:\n  path: protocol.key";

#[derive(Clone, Copy, Debug)]
enum Disk {
    Running,
    /// An old copy of the database is next to the directory of the configuration.
    RunningWithCopy,
    Empty,
    LinkToEmpty,
    Missing,
}

fn create(host: &Host, dir: &str) {
    fs::create_dir_all(host.path(dir)).expect("created");
}

/// Writes a configuration and the node's keys into `root/dir`, and returns the option to use it.
fn configure(host: &Host, settings: &str, dir: &str, storage_path: &str) -> String {
    let dir = format!("root/{dir}");
    create(host, &dir);
    let config = format!("storage_path: ROOT/{storage_path}\n{settings}\n");
    let config = config.replace("ROOT", &format!("{}root", host.prefix()));
    for (name, text) in [
        ("node.yaml", &*config),
        ("protocol.key", ""),
        ("sui.yaml", ""),
    ] {
        fs::write(host.path(&dir).join(name), text).expect("written");
    }
    format!("--config {dir}/node.yaml")
}

fn status(host: &Host, options: &str) -> Outcome {
    host.run(&format!(
        "status {options} --peer peer --n-shards 10 --state root/state"
    ))
}

fn bootstrap(host: &Host, options: &str) -> Outcome {
    host.run(&format!("bootstrap {options} --peer peer --if-absent"))
}

#[test]
fn status_and_bootstrap_work_wherever_the_configuration_and_the_database_are_located() {
    let any = &[Disk::Running, Disk::Empty, Disk::Missing][..];
    let layouts = [
        (
            HOST_FILE,
            "home/op/walrus/config",
            "mnt/nvme/walrus-db",
            any,
        ),
        (HOST_FILE, "home/op/walrus/config", "opt/walrus/db", any),
        (HOST_FILE, "srv/walrus/config", "srv/walrus/db", any),
        (
            HOST_FILE,
            "srv/walrus/config",
            "var/lib/docker/volumes/w/_data/db",
            any,
        ),
        (NODE_FILE, "config", "var/walrus/db", any),
        (NODE_FILE, "home/op/backup", "opt/walrus/db", &[Disk::Empty]),
        (
            HOST_FILE,
            "srv/walrus/config",
            "opt/walrus/db",
            &[Disk::RunningWithCopy, Disk::LinkToEmpty],
        ),
        (NODE_FILE, "opt/walrus/config", "data/db", &[Disk::Missing]),
        (
            RELATIVE_KEYS,
            "opt/walrus/config",
            "opt/walrus/db",
            &[Disk::Missing],
        ),
    ];

    let mut host = Host::new(2);
    let mut warned = Vec::new();
    for (settings, dir, storage_path, disks) in layouts {
        for &disk in disks {
            let config = configure(&host, settings, dir, storage_path);
            let db = format!("root/{storage_path}");
            prepare(&mut host, &db, disk);

            let recovered = bootstrap(&host, &config).exits(0);
            assert!(host.path(&db).join("CURRENT").exists(), "{db}");
            let checked = status(&host, &config).exits(0);
            for (name, outcome) in [("bootstrap", recovered), ("status", checked)] {
                if outcome.stderr.contains("container") {
                    warned.push(format!("{name} in {dir}, {disk:?}"));
                }
            }

            host.running = None;
            fs::remove_dir_all(host.path("root")).expect("removed");
        }
    }

    // These layouts have the node's own file, and its keys are not where that file says.
    let expected = [
        "status in config, Empty",
        "bootstrap in config, Missing",
        "status in config, Missing",
        "bootstrap in home/op/backup, Empty",
        "status in home/op/backup, Empty",
    ];
    assert_eq!(warned, expected);
}

fn prepare(host: &mut Host, db: &str, disk: Disk) {
    let path = host.path(db);
    fs::create_dir_all(path.parent().expect("the root")).expect("created");
    match disk {
        Disk::Running => {
            host.unpack("healthy", db);
            host.copy_snapshot_to(&format!("{db}/blob_info_snapshots/snapshot_epoch_6.bin"));
            host.running = Some(host.open(db));
        }
        Disk::RunningWithCopy => {
            host.unpack("behind", "root/srv/walrus/db");
            prepare(host, db, Disk::Running);
        }
        Disk::Empty => create(host, db),
        Disk::LinkToEmpty => {
            create(host, "root/mnt/disk");
            symlink(host.path("root/mnt/disk"), path).expect("linked");
        }
        Disk::Missing => {}
    }
}

#[test]
fn commands_warn_if_the_configured_database_path_seems_to_be_inside_a_container() {
    let host = Host::new(2);
    let warns = |outcome: Outcome, sign: &str| {
        for part in [WARNING, sign, "Docker Compose"] {
            assert_eq!(
                outcome.stderr.matches(part).count(),
                1,
                "{part}: {outcome:?}"
            );
        }
    };
    let is_quiet = |outcome: Outcome| assert!(!outcome.exits(0).stderr.contains("container"));
    let install = |settings| configure(&host, settings, "volume/config", "opt/walrus/db");
    create(&host, "root/opt/walrus");
    create(&host, "root/volume/keys");
    fs::write(host.path("root/volume/keys/network.key"), "").expect("written");

    let inline_key = format!("protocol_key_pair: AAAA\n{HOST_FILE}");
    warns(
        status(&host, &install(&inline_key)).exits(3),
        "volume/config/sui.yaml",
    );
    let network_key = "network_key_pair:\n  path: ROOT/opt/walrus/keys/network.key";
    warns(
        status(&host, &install(network_key)).exits(3),
        "volume/keys/network.key",
    );

    let config = install(NODE_FILE);
    let key = "volume/config/protocol.key";
    warns(bootstrap(&host, &config).exits(0), key);
    warns(status(&host, &config).exits(0), key);
    warns(
        host.run(&format!("publish {config} --to store")).exits(0),
        key,
    );
    create(&host, "root/opt/walrus/db/events");
    is_quiet(status(&host, &config));

    is_quiet(bootstrap(&host, &format!("{config} --db root/volume/db")));
    let snapshots = "--snapshot-dir root/volume/db/blob_info_snapshots";
    is_quiet(status(&host, &format!("{config} {snapshots}")));
    warns(status(&host, &config).exits(0), "volume/db");
}

#[test]
fn status_hints_that_the_node_may_run_in_a_container_if_it_never_found_the_database() {
    let mut host = Host::new(2);
    let config = configure(&host, NODE_FILE, "opt/walrus/config", "db");
    let outcome = status(&host, &config).refused(3, &["in a container"]);
    assert!(!outcome.stderr.contains(WARNING), "{outcome:?}");

    prepare(&mut host, "root/db", Disk::Empty);
    assert!(!status(&host, &config).exits(1).stderr.contains("container"));

    prepare(&mut host, "root/db", Disk::Running);
    status(&host, &config).exits(0);
    host.running = None;
    fs::remove_dir_all(host.path("root/db")).expect("removed");
    assert!(!status(&host, &config).exits(1).stderr.contains("container"));
}
