//! A warning of a recovery, and the action that it asks for.

use std::fmt::Display;

use snapshot_store::restore::RestoreWarning;

use crate::output::Escaped;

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

impl From<&RestoreWarning> for Warning {
    fn from(warning: &RestoreWarning) -> Self {
        let problem = Escaped(warning.problem());
        match warning.action() {
            Some(action) => Self::needing(problem, action.to_owned()),
            None => Self::from(problem.to_string()),
        }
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
