//! A warning of a recovery, and the action that it asks for.

use std::fmt::Display;

use snapshot_store::restore::RestoreWarning;

use crate::output::Escaped;

pub(super) struct Warning {
    pub(super) problem: String,
    /// What the operator must do before starting the node. It is printed among the next steps, at
    /// the end of the command's output.
    pub(super) action: Option<String>,
}

impl From<String> for Warning {
    fn from(problem: String) -> Self {
        Self {
            problem,
            action: None,
        }
    }
}

impl From<&RestoreWarning> for Warning {
    fn from(warning: &RestoreWarning) -> Self {
        let problem = Escaped(warning.problem());
        match warning.action() {
            Some(action) => Self::with_action(problem, action.to_owned()),
            None => Self::from(problem.to_string()),
        }
    }
}

impl Warning {
    /// A warning about `problem` that the `action` solves.
    pub(super) fn with_action(problem: impl Display, action: String) -> Self {
        Self {
            problem: problem.to_string(),
            action: Some(action),
        }
    }
}
