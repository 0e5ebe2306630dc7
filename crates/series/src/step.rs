//! The encoding of edits, each of which is a sequence of steps.

use coterie_types::Malformed;
use coterie_types::chunks::Chunk;
use coterie_types::codec::{Reader, Writer};

use crate::labels::Labels;
use crate::options::Options;
use crate::rule::{Key, OpenBucket, Rule};
use crate::sample::{Encoded, Interval, Sample, TIME_MAX};

const SET: u8 = 1;
const SET_SEALED: u8 = 2;
const DELETE: u8 = 3;
const REPLACE: u8 = 4;
const REOPEN: u8 = 5;
const TRIM: u8 = 6;
const BUCKET: u8 = 7;
const ALTER: u8 = 8;
const RELABEL: u8 = 9;
const SOURCE: u8 = 10;
const CREATE_RULE: u8 = 11;
const DELETE_RULE: u8 = 12;
const PRUNE_RULE: u8 = 13;
const RENAME_RULE: u8 = 14;

pub enum Step {
    /// Completes a head by a sealed chunk.
    Insert(Chunk),
    /// Sets a sample that is later than all sealed ones.
    Set(Sample),
    /// Tells watches and Redis replicas which sample the following [`Step::Replace`] sets.
    SetSealed(Sample),
    /// Deletes samples of the head, and whole chunks. A [`Step::Replace`] follows for each chunk that it cuts.
    Delete(Interval),
    Replace(Chunk),
    /// Moves the last sealed chunk into a head that has lost all its samples.
    Reopen(Chunk),
    /// Drops the chunks that end before a time.
    Trim(u64),
    /// Sets the open bucket of the rule with this index.
    Bucket(usize, OpenBucket),
    /// It is an edit by itself.
    Alter(Options, Option<Labels>),
    Source(Option<Key>),
    CreateRule(Rule),
    DeleteRule(Key),
    /// Drops a rule that has lost its destination, as a Redis replica does by itself.
    PruneRule(Key),
    RenameRule {
        from: Key,
        to: Key,
    },
}

/// Returns whether an edit sets the labels.
pub fn changes_labels(edit: &[u8]) -> bool {
    edit.first() == Some(&RELABEL)
}

/// Decodes an edit. The caller stops at the first error.
pub fn steps(edit: &[u8]) -> impl Iterator<Item = Result<Step, Malformed>> {
    let mut reader = Reader(edit);
    std::iter::from_fn(move || (!reader.is_empty()).then(|| Step::decode(&mut reader)))
}

fn tagged(tag: u8, part: &impl Encoded, out: &mut Vec<u8>) {
    out.push(tag);
    part.encode(out);
}

impl Encoded for Step {
    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Step::Insert(chunk) => chunk.encode(out),
            Step::Set(sample) => tagged(SET, sample, out),
            Step::SetSealed(sample) => tagged(SET_SEALED, sample, out),
            Step::Delete(interval) => {
                tagged(DELETE, &interval.from, out);
                interval.to.encode(out);
            }
            Step::Replace(chunk) => tagged(REPLACE, chunk, out),
            Step::Reopen(chunk) => tagged(REOPEN, chunk, out),
            Step::Trim(time) => tagged(TRIM, time, out),
            Step::Bucket(index, open) => {
                out.push(BUCKET);
                out.put_number(*index as u64);
                open.encode(out);
            }
            Step::Alter(options, None) => tagged(ALTER, options, out),
            Step::Alter(options, Some(labels)) => {
                tagged(RELABEL, options, out);
                labels.encode(out);
            }
            Step::Source(key) => tagged(SOURCE, key, out),
            Step::CreateRule(rule) => tagged(CREATE_RULE, rule, out),
            Step::DeleteRule(key) => tagged(DELETE_RULE, key, out),
            Step::PruneRule(key) => tagged(PRUNE_RULE, key, out),
            Step::RenameRule { from, to } => {
                tagged(RENAME_RULE, from, out);
                to.encode(out);
            }
        }
    }

    #[inline]
    fn decode(reader: &mut Reader<'_>) -> Result<Step, Malformed> {
        Ok(match reader.byte()? {
            Chunk::INSERT => Step::Insert(checked_chunk(reader)?),
            SET => Step::Set(Encoded::decode(reader)?),
            SET_SEALED => Step::SetSealed(Encoded::decode(reader)?),
            DELETE => Step::Delete(Interval::new(u64::decode(reader)?, u64::decode(reader)?)),
            REPLACE => Step::Replace(Encoded::decode(reader)?),
            REOPEN => Step::Reopen(Encoded::decode(reader)?),
            TRIM => Step::Trim(Encoded::decode(reader)?),
            BUCKET => Step::Bucket(reader.number()?, Encoded::decode(reader)?),
            ALTER => Step::Alter(Encoded::decode(reader)?, None),
            RELABEL => Step::Alter(Encoded::decode(reader)?, Some(Encoded::decode(reader)?)),
            SOURCE => Step::Source(Encoded::decode(reader)?),
            CREATE_RULE => Step::CreateRule(Encoded::decode(reader)?),
            DELETE_RULE => Step::DeleteRule(Encoded::decode(reader)?),
            PRUNE_RULE => Step::PruneRule(Encoded::decode(reader)?),
            RENAME_RULE => Step::RenameRule {
                from: Key::decode(reader)?,
                to: Key::decode(reader)?,
            },
            _ => return Err(Malformed),
        })
    }
}

impl Encoded for Chunk {
    fn encode(&self, out: &mut Vec<u8>) {
        self.encode_insert(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Chunk, Malformed> {
        match reader.byte()? {
            Chunk::INSERT => checked_chunk(reader),
            _ => Err(Malformed),
        }
    }
}

fn checked_chunk(reader: &mut Reader<'_>) -> Result<Chunk, Malformed> {
    let chunk = Chunk::decode(reader)?;
    // A sample takes at least two bits.
    let is_plausible =
        chunk.last <= TIME_MAX && (1..=chunk.length() * 4).contains(&(chunk.count as usize));
    is_plausible.then_some(chunk).ok_or(Malformed)
}
