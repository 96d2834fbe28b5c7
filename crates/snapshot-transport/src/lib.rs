//! Snapshots between machines: published to stores, and fetched from mirrors that nobody has to
//! trust.
//!
//! This is the only crate that opens a socket, and nothing that a node links depends on it.
//! Whatever a store or mirror says is a hint: bytes are checked against a blob ID that the caller
//! has from elsewhere: the chain, a certificate or an operator. `docs/publishing.md` in the
//! repository is the operator's side.

mod bucket;
mod catalog;
mod chain;
mod fetch;
mod foreign;
mod location;
mod net;
mod obstacle;
mod prune;
mod publish;
mod publisher;
mod remote;
mod resolver;
mod scrub;
mod secrets;
mod store;
mod tls;

pub use bucket::ignored_settings;
pub use catalog::{
    CATALOG, Catalog, CatalogEntry, CatalogError, Files, MAX_CATALOG, MAX_LIST, Origin,
};
pub use chain::{Chain, ChainError, ChainFault, ChainState};
pub use fetch::{
    Event, FetchError, FetchOptions, Fetched, FetchedInvalidBlobs, Found, Prefix, PrefixReader,
    Proof, Refusal, SourceFailure, fetch, fetch_invalid_blobs, fetch_undecoded, find, read_catalog,
    read_catalog_and_location,
};
pub use foreign::foreign_blobs;
pub use location::{Location, ParseLocationError};
pub use prune::{PIN, Pruned, prune, prune_all_possible};
pub use publish::{
    Enclosures, Options, Parcel, Published, Sent, publish, publish_invalid_blobs, publish_with,
};
pub use publisher::{PublisherError, Stored, store_blob};
pub use remote::{Asked, SourceError};
pub use scrub::verify_daily;
pub use store::{BucketStore, DirectoryStore, Snapshot, Store, StoreError};
pub use url::Url;
