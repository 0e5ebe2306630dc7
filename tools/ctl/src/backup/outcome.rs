//! What a restore has done with the users, or the policies, of a backup.

use serde::Serialize;

/// Names of those that the target did not have in the same form already.
#[derive(Default, Serialize)]
pub struct Outcome {
    pub restored: Vec<String>,
    /// Left out for the target's sake.
    pub skipped: Vec<String>,
    pub refused: Vec<String>,
}

impl Outcome {
    pub fn skip(&mut self, kind: &str, name: String, reason: &str) {
        eprintln!("The {kind} {name} is not restored: {reason}.");
        self.skipped.push(name);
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
