//! The fingerprint of a key: what two servers must agree on, whatever their versions and encodings.

use coterie_base::clock::Clock;
use coterie_protocol::Frame;
use coterie_rdb::Value;
use coterie_store::value::hyperloglog;
use coterie_store::{Attribute, GroupState, Kind, PendingState, StreamMark};
use sha2::{Digest, Sha256};

use super::CompareError;
use super::side::{Command, Side, bytes};
use crate::cluster::topology::{integer, list};

/// Number of values that are in memory at once.
const AT_ONCE: usize = 100;

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Print {
    kind: &'static str,
    contents: [u8; 32],
    groups: [u8; 32],
    /// Unix milliseconds, as the next.
    expiry: Option<u64>,
    /// For each field that expires, its place among the sorted fields and the time.
    field_expiry: Vec<(usize, u64)>,
}

/// Returns in what two states of a key differ; times may do so by `tolerance_ms`.
pub fn difference(
    source: Option<&Print>,
    target: Option<&Print>,
    tolerance_ms: u64,
) -> Option<String> {
    let (source, target) = match (source, target) {
        (None, None) => return None,
        (Some(_), None) => return Some("only in the source".to_owned()),
        (None, Some(_)) => return Some("only in the target".to_owned()),
        (Some(source), Some(target)) => (source, target),
    };
    let is_near = |one: u64, other: u64| one.abs_diff(other) <= tolerance_ms;
    let mut fields = source.field_expiry.iter().zip(&target.field_expiry);
    let are_fields_near = source.field_expiry.len() == target.field_expiry.len()
        && fields.all(|(one, other)| one.0 == other.0 && is_near(one.1, other.1));
    Some(match (source.expiry, target.expiry) {
        _ if source.kind != target.kind => format!("type: {} and {}", source.kind, target.kind),
        _ if source.contents != target.contents => "contents".to_owned(),
        _ if source.groups != target.groups => "consumer groups".to_owned(),
        _ if !are_fields_near => "expiry of fields".to_owned(),
        (Some(_), None) => "expires only in the source".to_owned(),
        (None, Some(_)) => "expires only in the target".to_owned(),
        (Some(one), Some(other)) if !is_near(one, other) => {
            format!("expiry: {} ms apart", one.abs_diff(other))
        }
        _ => return None,
    })
}

/// Returns the prints of keys in the selected database; `None` for those that are missing.
pub fn take(side: &mut Side, keys: &[Vec<u8>]) -> Result<Vec<Option<Print>>, CompareError> {
    if !side.has_database {
        return Ok(vec![None; keys.len()]);
    }
    let mut prints = Vec::with_capacity(keys.len());
    for keys in keys.chunks(AT_ONCE) {
        let expiries = expiries(side, keys)?;
        let dumps: Vec<Command<'_>> = keys.iter().map(|key| vec![b"DUMP", &key[..]]).collect();
        let dumps = side.ask_about_keys(&dumps)?.into_iter().map(bytes);
        let mut values: Vec<_> = dumps.map(|dump| dump.map(decoded)).collect();
        // Its dumps may be those of Redis 7.0.
        if side.is_coterie {
            add_field_expiry(side, keys, &mut values)?;
        }
        for (value, expiry) in values.into_iter().zip(expiries) {
            prints.push(value.map(|value| Print {
                expiry,
                ..print_of(value)
            }));
        }
    }
    Ok(prints)
}

fn expiries(side: &mut Side, keys: &[Vec<u8>]) -> Result<Vec<Option<u64>>, CompareError> {
    let (name, base): (&[u8], u64) = match side.tells_times {
        true => (b"PEXPIRETIME", 0),
        false => (b"PTTL", Clock::System.now_ms()),
    };
    let commands: Vec<Command<'_>> = keys.iter().map(|key| vec![name, key]).collect();
    let answers = side.ask_about_keys(&commands)?;
    Ok(answers.iter().map(|it| Some(base + time(it)?)).collect())
}

fn time(answer: &Frame) -> Option<u64> {
    integer(answer)?.try_into().ok()
}

/// A value, or the bytes of a module value or of one that can't be decoded.
type Dumped = Result<Value, Vec<u8>>;

fn decoded(dump: Vec<u8>) -> Dumped {
    let Ok((bytes, dialect)) = coterie_rdb::verified(&dump) else {
        return Err(dump);
    };
    match coterie_rdb::decode_any((bytes, dialect)) {
        Ok(coterie_rdb::AnyValue::Core(value)) => Ok(value),
        // Two servers may spell and compress the same document differently.
        Ok(coterie_rdb::AnyValue::Module(value)) => Err(value.encoded()),
        Err(_) => Err(bytes.to_vec()),
    }
}

fn fields_of(value: &mut Option<Dumped>) -> Option<&mut coterie_rdb::Elements> {
    match value {
        Some(Ok(Value::Elements {
            kind: Kind::Hash,
            elements,
            ..
        })) => Some(elements),
        _ => None,
    }
}

fn add_field_expiry(
    side: &mut Side,
    keys: &[Vec<u8>],
    values: &mut [Option<Dumped>],
) -> Result<(), CompareError> {
    let all = keys.iter().zip(values);
    let mut hashes: Vec<_> = all
        .filter_map(|(key, it)| Some((key, fields_of(it)?)))
        .collect();
    let counts: Vec<String> = hashes.iter().map(|(_, it)| it.len().to_string()).collect();
    let mut commands = Vec::new();
    for ((key, fields), count) in hashes.iter().zip(&counts) {
        let mut words: Command<'_> = vec![b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
        words.extend(fields.iter().map(|(field, ..)| &field[..]));
        commands.push(words);
    }
    let answers = side.ask_about_keys(&commands)?;
    for ((_, fields), answer) in hashes.iter_mut().zip(answers) {
        for (field, answer) in fields.iter_mut().zip(list(&answer).unwrap_or_default()) {
            field.2 = time(answer);
        }
    }
    Ok(())
}

fn print_of(value: Dumped) -> Print {
    let mut print = Print::default();
    (print.kind, print.contents) = match value {
        Err(bytes) => ("foreign", digest([bytes])),
        // The estimate that a HyperLogLog caches, and its encoding, depend on the reads of each side.
        Ok(Value::String(text)) => match registers(&text) {
            Some(registers) => ("string", digest([&b"registers"[..], &registers[..]])),
            None => ("string", digest([text])),
        },
        Ok(Value::List(values)) => ("list", digest(values)),
        Ok(Value::Elements {
            kind,
            mut elements,
            mut attributes,
        }) => {
            // A dump has the fields that have expired and are not removed yet.
            let now_ms = Clock::System.now_ms();
            elements.retain(|(_, _, until)| until.is_none_or(|at| at > now_ms));
            elements.sort_unstable();
            let times = elements.iter().enumerate();
            print.field_expiry = times
                .filter_map(|(place, it)| Some((place, it.2?)))
                .collect();
            // Only the dumps of Redis have the records of idempotent adds.
            attributes.retain(|(name, _)| Attribute::decode(name).is_some());
            attributes.sort_unstable();
            let mut lasting = attributes.into_iter().map(lasting_part);
            // The mark comes first.
            let last_id = lasting.next().into_iter().flatten();
            print.groups = digest(lasting.flatten());
            let pairs = elements
                .into_iter()
                .flat_map(|(name, value, _)| [name, value]);
            (name_of(kind), digest(pairs.chain(last_id)))
        }
    };
    print
}

fn registers(text: &[u8]) -> Option<Box<hyperloglog::Registers>> {
    hyperloglog::encoding(text)?;
    hyperloglog::registers_of(text).ok()
}

/// Returns a stream's attribute without the times and counters that differ between a master and its replicas.
fn lasting_part((name, value): (Vec<u8>, Vec<u8>)) -> [Vec<u8>; 2] {
    let kept = match Attribute::decode(&name) {
        Some(Attribute::Mark) => {
            StreamMark::decode(&value).map(|it| it.last_id.to_bytes().to_vec())
        }
        Some(Attribute::Group(_)) => {
            GroupState::decode(&value).map(|it| it.last_delivered.to_bytes().to_vec())
        }
        Some(Attribute::Pending(..)) => PendingState::decode(&value).map(|it| it.consumer.to_vec()),
        Some(Attribute::Consumer(..)) | None => None,
    };
    [name, kept.unwrap_or_default()]
}

fn name_of(kind: Kind) -> &'static str {
    match kind {
        Kind::String => "string",
        Kind::Hash => "hash",
        Kind::Set => "set",
        Kind::SortedSet => "zset",
        Kind::List => "list",
        Kind::Stream => "stream",
    }
}

fn digest(texts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> [u8; 32] {
    let mut hash = Sha256::new();
    for text in texts {
        hash.update((text.as_ref().len() as u64).to_le_bytes());
        hash.update(text);
    }
    hash.finalize().into()
}
