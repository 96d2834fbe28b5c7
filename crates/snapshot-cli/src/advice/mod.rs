//! What to tell the operator to do, and the facts about this machine that the advice depends on.

pub(crate) mod command_line;
pub(crate) mod file_kind;
pub(crate) mod hint;
mod launch;
pub(crate) mod missing_input;
pub(crate) mod mount;
pub(crate) mod peer_location;
pub(crate) mod procedure;
pub(crate) mod running_node;
pub(crate) mod storage_dir;
pub(crate) mod verbatim;
