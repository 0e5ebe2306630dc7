//! Keys among the arguments of a command, and how it uses them (`COMMAND GETKEYS`).

use coterie_executor::session::multi::conditions_of;
use coterie_executor::spec::Find;
use coterie_executor::spec::key_access::{flags, incomplete, places};
use coterie_executor::{CommandError, Flags, KeyFlags, KeySpec};
use coterie_protocol::Request;

/// Returns the keys of a request in order, and how the command uses them.
pub fn of(request: Request<'_>) -> Result<Vec<(&[u8], KeyFlags)>, CommandError> {
    let spec = super::asked_for(request)?.spec;
    let conditions = conditions_of(spec, request);
    if !conditions.is_empty() {
        return Ok(Vec::from_iter(
            conditions.iter().map(|it| (it.key, KeyFlags::READS)),
        ));
    }
    if spec.key_specs.is_empty() {
        return Err(CommandError::err("The command has no key arguments"));
    }
    if !spec.accepts(request.len()) {
        return Err(CommandError::err(
            "Invalid number of arguments specified for command",
        ));
    }
    let all: Vec<usize> = spec.keys.positions(request).collect();
    if all.is_empty() && spec.flags.contains(Flags::NO_MANDATORY_KEYS) {
        return Ok(Vec::new());
    }
    if all.is_empty() {
        return Err(CommandError::err("Invalid arguments specified for command"));
    }
    if let Some(flags) = incomplete(spec) {
        return Ok(all
            .into_iter()
            .map(|place| (request.arg(place), flags))
            .collect());
    }
    let is_unknown = |spec: &KeySpec| matches!(spec.find, Find::Unknown);
    let last_unknown = spec.key_specs.iter().rposition(is_unknown);
    // Of several unspecified sets of keys, only the last can be among the arguments. The names of the others depend on
    // data.
    let telling = spec.key_specs.iter().enumerate();
    let telling = telling.filter(|(index, spec)| !is_unknown(spec) || Some(*index) == last_unknown);
    let keys = telling.flat_map(|(_, key_spec)| {
        let flags = flags(key_spec, request);
        let places = places(key_spec, request, &all);
        places
            .into_iter()
            .map(move |place| (request.arg(place), flags))
    });
    Ok(keys.collect())
}
