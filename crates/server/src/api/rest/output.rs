//! Writes the objects of JSON replies.

use bytes::Bytes;

use crate::api::json::{Encoding, Json};
use crate::api::{Response, response};

/// Room for names and punctuation, so that a small reply takes one allocation.
const OVERHEAD_BYTES: usize = 96;

/// Returns a response with one object, whose values have about `size` bytes.
pub fn reply(size: usize, fill: impl FnOnce(&mut Object<'_>)) -> Response {
    let mut out = Json::with_capacity(size + OVERHEAD_BYTES);
    write_object(&mut out, fill);
    response::json(out)
}

/// Returns a reply about items. Those have a field `error` also if they succeed.
pub fn success(size: usize, fill: impl FnOnce(&mut Object<'_>)) -> Response {
    reply(size, |reply| {
        fill(reply);
        reply.null("error");
    })
}

fn write_object(out: &mut Json, fill: impl FnOnce(&mut Object<'_>)) {
    out.put(b"{");
    fill(&mut Object(out));
    out.put(b"}");
}

/// Writes an array with an object for each element.
pub fn write_objects<T>(
    out: &mut Json,
    elements: impl IntoIterator<Item = T>,
    fill: impl Fn(&mut Object<'_>, T),
) {
    out.put(b"[");
    for element in elements {
        out.separate();
        write_object(out, |object| fill(object, element));
    }
    out.put(b"]");
}

/// An open object. The names of its fields need no escaping.
pub struct Object<'o>(&'o mut Json);

impl Object<'_> {
    fn field(&mut self, name: &str) -> &mut Json {
        self.0.separate();
        for part in ["\"", name, "\":"] {
            self.0.put(part.as_bytes());
        }
        self.0
    }

    /// Begins the field `name`, or `name_base64` if its bytes are not UTF-8.
    fn field_for(&mut self, name: &str, is_text: bool) -> (&mut Json, Encoding) {
        match is_text {
            true => (self.field(name), Encoding::Text),
            false => (self.field(&format!("{name}_base64")), Encoding::Base64),
        }
    }

    pub fn null(&mut self, name: &str) {
        self.field(name).put(b"null");
    }

    pub fn boolean(&mut self, name: &str, value: bool) {
        self.field(name).put(if value { b"true" } else { b"false" });
    }

    pub fn number(&mut self, name: &str, number: u64) {
        self.field(name)
            .put(itoa::Buffer::new().format(number).as_bytes());
    }

    /// Adds a short string.
    pub fn text(&mut self, name: &str, text: &str) {
        self.field(name).text(text);
    }

    pub fn value(&mut self, name: &str, encoding: Encoding, bytes: &Bytes) {
        self.field(name).value(encoding, bytes);
    }

    /// Adds bytes as text, or as `name_base64` if they are not UTF-8.
    pub fn bytes(&mut self, name: &str, bytes: &Bytes) {
        let (out, encoding) = self.field_for(name, str::from_utf8(bytes).is_ok());
        out.value(encoding, bytes);
    }

    /// The same for an array, whose elements all have one encoding.
    pub fn array(&mut self, name: &str, elements: &[Bytes]) {
        let (out, encoding) =
            self.field_for(name, elements.iter().all(|it| str::from_utf8(it).is_ok()));
        out.put(b"[");
        for element in elements {
            out.separate();
            out.value(encoding, element);
        }
        out.put(b"]");
    }

    pub fn object(&mut self, name: &str, fill: impl FnOnce(&mut Object<'_>)) {
        write_object(self.field(name), fill);
    }

    /// Adds an array with an object for each element.
    pub fn objects<T>(&mut self, name: &str, elements: &[T], fill: impl Fn(&mut Object<'_>, &T)) {
        write_objects(self.field(name), elements, fill);
    }
}
