//! The Protocol Buffers messages of `sui.rpc.v2.LedgerService`, with only the fields that are used.

use prost::Message;

#[derive(Message)]
pub(super) struct GetServiceInfoResponse {
    #[prost(string, optional, tag = "1")]
    pub(super) chain_id: Option<String>,
    /// The time of the latest Sui checkpoint, which shows how recent the server's state is.
    #[prost(message, optional, tag = "5")]
    pub(super) timestamp: Option<Timestamp>,
}

#[derive(Message)]
pub(super) struct Timestamp {
    #[prost(uint64, tag = "1")]
    pub(super) seconds: u64,
}

#[derive(Message)]
pub(super) struct GetObjectRequest {
    #[prost(string, tag = "1")]
    pub(super) object_id: String,
    #[prost(message, optional, tag = "3")]
    pub(super) read_mask: Option<FieldMask>,
}

#[derive(Message)]
pub(super) struct FieldMask {
    #[prost(string, repeated, tag = "1")]
    pub(super) paths: Vec<String>,
}

#[derive(Message)]
pub(super) struct GetObjectResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) object: Option<Object>,
}

#[derive(Message)]
pub(super) struct Object {
    #[prost(string, optional, tag = "6")]
    pub(super) object_type: Option<String>,
    #[prost(message, optional, tag = "8")]
    pub(super) contents: Option<Bcs>,
    #[prost(message, optional, tag = "9")]
    pub(super) package: Option<Package>,
}

#[derive(Message)]
pub(super) struct Bcs {
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(super) value: Option<Vec<u8>>,
}

#[derive(Message)]
pub(super) struct Package {
    #[prost(message, repeated, tag = "5")]
    pub(super) type_origins: Vec<TypeOrigin>,
}

/// The package that first defined a type.
#[derive(Message)]
pub(super) struct TypeOrigin {
    #[prost(string, optional, tag = "1")]
    pub(super) module_name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(super) datatype_name: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub(super) package_id: Option<String>,
}

impl Object {
    /// The object's fields in BCS, the binary encoding that Sui uses.
    pub(super) fn into_contents(self) -> Result<Vec<u8>, String> {
        required(self.contents.and_then(|bcs| bcs.value), "contents")
    }
}

pub(super) fn decode<M: Message + Default>(message: &[u8]) -> Result<M, String> {
    M::decode(message).map_err(|error| format!("the answer is invalid: {error}"))
}

/// Returns the value of `field`, or an error if the answer lacks it.
pub(super) fn required<T>(field: Option<T>, name: &str) -> Result<T, String> {
    field.ok_or_else(|| format!("the answer does not have the field {name}"))
}
