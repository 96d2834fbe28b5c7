//! A warning of a recovery, and the action that it asks for.

use std::fmt::Display;

pub(super) struct Warning {
    pub(super) text: String,
    /// What the operator must do before starting the node. The last line of the result repeats it.
    pub(super) action: Option<String>,
}

impl From<String> for Warning {
    fn from(text: String) -> Self {
        Self { text, action: None }
    }
}

impl Warning {
    /// A warning about `problem` that ends with the `action` that solves it.
    pub(super) fn needing(problem: impl Display, action: String) -> Self {
        Self {
            text: format!("{problem}: {action}"),
            action: Some(action),
        }
    }
}
