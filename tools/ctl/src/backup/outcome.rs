//! What a restore has done with the users, or the policies, of a backup.

use serde::Serialize;

/// Names of those that the target did not have in the same form already.
#[derive(Default, Serialize)]
pub struct Outcome {
    pub restored: Vec<String>,
    /// Left out for the target's sake.
    pub skipped: Vec<String>,
    pub refused: Vec<String>,
    /// Only the target has these.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub extra: Vec<String>,
    /// Whether the target's next start undoes the restore of some.
    #[serde(rename = "unsaved", skip_serializing_if = "std::ops::Not::not")]
    pub is_unsaved: bool,
}

impl Outcome {
    pub fn skip(&mut self, kind: &str, name: String, reason: &str) {
        eprintln!("The {kind} {name} is not restored: {reason}.");
        self.skipped.push(name);
    }

    pub fn keep_extra(&mut self, kind: &str, name: String, advice: &str) {
        eprintln!("The target keeps the {kind} {name}, which the backup does not have. {advice}.");
        self.extra.push(name);
    }

    /// Notes the target's answer. A refusal does not end the restore, since the keys matter more.
    pub fn note(&mut self, kind: &str, name: String, answer: Result<(), String>) {
        match answer {
            Ok(()) => self.restored.push(name),
            Err(error) => {
                eprintln!("The {kind} {name} was refused: {error}");
                self.refused.push(name);
            }
        }
    }
}
