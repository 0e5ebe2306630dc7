//! The doctor's findings, and how bad they are.

use serde_json::{Value, json};

/// How bad a finding is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Worth knowing, and may be intended.
    Note,
    /// Needs attention before requests fail.
    Warning,
    /// Requests fail.
    Failure,
}

impl Severity {
    /// Returns a finding of this severity.
    pub(super) fn of(
        self,
        check: &'static str,
        problem: String,
        advice: impl Into<String>,
    ) -> Finding {
        Finding {
            check,
            severity: self,
            node: None,
            problem,
            advice: advice.into(),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Warning => "warning",
            Severity::Failure => "failure",
        }
    }
}

/// Something that is wrong, and what to do about it.
pub struct Finding {
    /// Name by which programs know this kind of finding.
    pub check: &'static str,
    pub severity: Severity,
    /// Id of the member that it concerns; `None` for the whole cluster.
    pub node: Option<String>,
    pub problem: String,
    pub advice: String,
}

impl Finding {
    pub fn as_json(&self) -> Value {
        json!({
            "check": self.check,
            "severity": self.severity.name(),
            "node": self.node,
            "problem": self.problem,
            "advice": self.advice,
        })
    }
}
