//! Writes values with the types of RESP3 instead of as text, for `FORMAT EXPAND`.

use coterie_json::{Document, Node, Number};
use coterie_protocol::ReplyWriter;

use crate::value::Value;

pub(super) fn write(value: &Value, is_json: bool, reply: &mut ReplyWriter<'_>) {
    match value {
        Value::Text(text) if is_json && let Ok(document) = Document::parse(text) => {
            write_json(document.root(), reply)
        }
        Value::Number(number) if *number == (*number as i64) as f64 => {
            reply.integer(*number as i64)
        }
        Value::Number(number) => reply.double(*number),
        Value::List(items) => {
            reply.array(items.len());
            items.iter().for_each(|item| write(item, false, reply));
        }
        other => other.write(reply),
    }
}

fn write_json(node: Node<'_>, reply: &mut ReplyWriter<'_>) {
    match node {
        Node::Null => reply.null(),
        Node::Bool(truth) => reply.boolean(truth),
        Node::Number(Number::Integer(number)) => reply.integer(number),
        Node::Number(number) => reply.double(number.to_f64()),
        Node::String(text) => reply.bulk(&text.to_bytes()),
        Node::Array(items) => {
            reply.array(items.len());
            items.iter().for_each(|item| write_json(item, reply));
        }
        Node::Object(members) => {
            reply.map(members.len());
            for (name, value) in members.iter() {
                reply.bulk(name);
                write_json(value, reply);
            }
        }
    }
}
