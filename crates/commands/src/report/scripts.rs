//! Number of scripts and functions, and their memory.

use coterie_executor::node::Node;
use coterie_lua::interpreter_bytes;

use super::value::{Field, Value, human_bytes};

pub(super) fn scripts(node: &Node) -> Vec<Field> {
    let (known, text_bytes) = node.scripts.usage();
    let libraries = node.functions.libraries();
    let code_bytes = libraries.code_bytes();
    // Functions run in the same interpreters as scripts.
    let interpreters = interpreter_bytes();
    let all_texts = text_bytes + code_bytes;
    let count = |name, count: usize| Field::new(name, Value::count(count));
    let human = |name, bytes: usize| Field::new(name, Value::text(human_bytes(bytes as u64)));
    vec![
        count("used_memory_lua", interpreters),
        human("used_memory_lua_human", interpreters),
        count("used_memory_vm_eval", interpreters),
        count("used_memory_vm_functions", 0),
        count("used_memory_vm_total", interpreters),
        human("used_memory_vm_total_human", interpreters),
        count("used_memory_scripts_eval", text_bytes),
        count("used_memory_functions", code_bytes),
        count("used_memory_scripts", all_texts),
        human("used_memory_scripts_human", all_texts),
        count("number_of_cached_scripts", known),
        count("number_of_functions", libraries.functions()),
        count("number_of_libraries", libraries.iter().len()),
    ]
}
