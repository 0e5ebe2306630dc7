//! Writes JSON replies straight into their buffer.

use crate::api::Response;
use crate::api::response::{self, write_base64, write_string};

/// Room for names and punctuation, so that a small reply takes one allocation.
const OVERHEAD_BYTES: usize = 96;

/// Returns a response with one object, whose values have about `size` bytes.
pub fn reply(size: usize, fill: impl FnOnce(&mut Object<'_>)) -> Response {
    let mut out = Vec::with_capacity(size + OVERHEAD_BYTES);
    write_object(&mut out, fill);
    response::json(out)
}

/// Returns a reply about items. Those have a field `error` also if they succeed.
pub fn success(size: usize, fill: impl FnOnce(&mut Object<'_>)) -> Response {
    reply(size, |reply| {
        fill(reply);
        reply.json("error", b"null");
    })
}

fn write_object(out: &mut Vec<u8>, fill: impl FnOnce(&mut Object<'_>)) {
    out.push(b'{');
    fill(&mut Object(out));
    out.push(b'}');
}

/// An open object. The names of its fields need no escaping.
pub struct Object<'o>(&'o mut Vec<u8>);

impl Object<'_> {
    fn separate(&mut self) {
        if !matches!(self.0.last(), Some(b'{' | b'[')) {
            self.0.push(b',');
        }
    }

    fn field(&mut self, name: &str) -> &mut Vec<u8> {
        self.separate();
        self.0.push(b'"');
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
        self.0
    }

    /// Adds a value that is valid JSON already.
    pub fn json(&mut self, name: &str, json: &[u8]) {
        self.field(name).extend_from_slice(json);
    }

    pub fn boolean(&mut self, name: &str, value: bool) {
        self.json(name, if value { b"true" } else { b"false" });
    }

    pub fn number(&mut self, name: &str, number: u64) {
        self.json(name, itoa::Buffer::new().format(number).as_bytes());
    }

    pub fn text(&mut self, name: &str, text: &str) {
        write_string(self.field(name), text);
    }

    pub fn base64(&mut self, name: &str, bytes: &[u8]) {
        write_base64(self.field(name), bytes);
    }

    /// Adds bytes as text, or as `name_base64` if they are not UTF-8.
    pub fn bytes(&mut self, name: &str, bytes: &[u8]) {
        match str::from_utf8(bytes) {
            Ok(text) => self.text(name, text),
            Err(_) => self.base64(&format!("{name}_base64"), bytes),
        }
    }

    pub fn object(&mut self, name: &str, fill: impl FnOnce(&mut Object<'_>)) {
        write_object(self.field(name), fill);
    }

    /// Adds an array with an object for each element.
    pub fn objects<T>(&mut self, name: &str, elements: &[T], fill: impl Fn(&mut Object<'_>, &T)) {
        self.field(name).push(b'[');
        for element in elements {
            self.separate();
            write_object(self.0, |object| fill(object, element));
        }
        self.0.push(b']');
    }
}
