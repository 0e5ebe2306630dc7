//! Converts the replies of `ITEM.GET` and `ITEM.RANGE` to the items that compute functions see.

use coterie_protocol::text::parse_u64;
use mlua::{Lua, MultiValue, Table};

use super::tape::Tape;
use crate::binding::{Binding, CLOSED, MALFORMED, first_line};
use crate::error::Raised;
use crate::request;
use crate::watch::Watch;

/// Fields of an item, including those that `prelude.lua` adds.
const FIELDS: i32 = 6;

#[derive(Default)]
struct Page<'r> {
    /// Range keys and values.
    items: Vec<(&'r [u8], &'r [u8])>,
    version: u64,
    has_more: bool,
}

/// The rest of a reply.
struct Reader<'r>(&'r [u8]);

impl<'r> Reader<'r> {
    /// Takes a line, and returns the number in it; `None` for a null.
    fn number(&mut self) -> Option<usize> {
        let (_, line, rest) = first_line(self.0)?;
        self.0 = rest;
        parse_u64(line)?.try_into().ok()
    }

    fn bulk(&mut self) -> Option<&'r [u8]> {
        let length = self.number()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest.get(2..)?;
        Some(text)
    }

    fn item(&mut self, page: &mut Page<'r>) -> Option<()> {
        page.items.push((self.bulk()?, self.bulk()?));
        let _etag = self.bulk()?;
        page.version = parse_u64(self.bulk()?)?;
        let _expiry = self.number();
        Some(())
    }

    /// Reads a null, an item, or a cursor with items.
    fn page(mut self) -> Option<Page<'r>> {
        let mut page = Page::default();
        match self.number() {
            None => {}
            Some(2) => {
                page.has_more = self.bulk().is_some();
                for _ in 0..self.number()? {
                    self.number()?;
                    self.item(&mut page)?;
                }
            }
            Some(_) => self.item(&mut page)?,
        }
        self.0.is_empty().then_some(page)
    }
}

/// Executes a command that reads items. Returns them, their key's version, and whether more follow.
pub(super) fn read(
    lua: &Lua,
    binding: &Binding,
    words: &MultiValue,
) -> mlua::Result<(Table, Table, bool)> {
    Watch::of(lua).look()?;
    let raised = |text: &str| Raised::reply(lua, text.into());
    let (request, mut reply) = (request::of_words(lua, words)?.map_err(raised)?, Vec::new());
    let called = binding.with(|server| server.call(request.request(), &mut reply));
    called.ok_or_else(|| raised(CLOSED))?;
    if let Some((b'-', line, _)) = first_line(&reply) {
        return Err(Raised::reply(lua, line.to_vec()).marked(true).into());
    }
    let page = Reader(&reply).page().ok_or_else(|| raised(MALFORMED))?;
    let mut tape = Tape::new(lua);
    tape.table(page.items.len() as i32, 0);
    for (&(range_key, value), index) in page.items.iter().zip(1..) {
        tape.table(0, FIELDS);
        tape.text_field("range_key", range_key);
        tape.text_field("message", value);
        tape.json_field("data", value)?;
        tape.set_index(index);
    }
    let (timestamp, counter) = (page.version >> 16, page.version & 0xffff);
    let hlc =
        lua.create_table_from([("timestamp", timestamp as f64), ("counter", counter as f64)])?;
    Ok((tape.build(lua)?, hlc, page.has_more))
}
