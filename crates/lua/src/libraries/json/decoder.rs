//! `cjson.decode`: turns JSON text into Lua values.

use mlua::{Lua, Value};

use super::{ARRAY_MARK, Settings};
use crate::libraries::Failure;
use crate::libraries::numbers::number;
use crate::stack::descend;
use crate::watch::Budget;

pub(super) fn decode(lua: &Lua, settings: Settings, text: &[u8]) -> Result<Value, Failure> {
    let mut decoder = Decoder {
        lua,
        settings,
        budget: Budget::of_string(lua),
        text,
        at: 0,
    };
    decoder.document()
}

struct Decoder<'a> {
    lua: &'a Lua,
    settings: Settings,
    budget: Budget,
    text: &'a [u8],
    at: usize,
}

/// Name of a value in error messages.
const EXPECTED_VALUE: &str = "value";

impl Decoder<'_> {
    fn document(&mut self) -> Result<Value, Failure> {
        if self.text.len() >= 2 && (self.text[0] == 0 || self.text[1] == 0) {
            return Err("JSON parser does not support UTF-16 or UTF-32".into());
        }
        let value = self.value(0)?;
        self.skip_spaces();
        if self.at < self.text.len() {
            return Err(self.unexpected("the end", self.at));
        }
        Ok(value)
    }

    fn skip_spaces(&mut self) {
        let rest = self.text[self.at..].iter();
        self.at += rest
            .take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'))
            .count();
    }

    fn peek(&mut self) -> Option<u8> {
        self.skip_spaces();
        self.text.get(self.at).copied()
    }

    /// Returns the error for an unexpected token at a position.
    fn unexpected(&self, wanted: &str, at: usize) -> Failure {
        let found = match self.text.get(at) {
            None => "T_END",
            Some(b'{') => "T_OBJ_BEGIN",
            Some(b'}') => "T_OBJ_END",
            Some(b'[') => "T_ARR_BEGIN",
            Some(b']') => "T_ARR_END",
            Some(b',') => "T_COMMA",
            Some(b':') => "T_COLON",
            Some(b'"') => "T_STRING",
            Some(b'-' | b'0'..=b'9') => "T_NUMBER",
            Some(_) if self.text[at..].starts_with(b"true") => "T_BOOLEAN",
            Some(_) if self.text[at..].starts_with(b"false") => "T_BOOLEAN",
            Some(_) if self.text[at..].starts_with(b"null") => "T_NULL",
            Some(_) => "invalid token",
        };
        self.failure(wanted, found, at)
    }

    fn failure(&self, wanted: &str, found: &str, at: usize) -> Failure {
        Failure::Text(format!(
            "Expected {wanted} but found {found} at character {}",
            at + 1
        ))
    }

    fn value(&mut self, depth: usize) -> Result<Value, Failure> {
        self.budget.step(0)?;
        match self.peek() {
            Some(b'{') => descend(|| self.object(depth + 1)),
            Some(b'[') => descend(|| self.array(depth + 1)),
            Some(b'"') => {
                let text = self.string()?;
                Ok(Value::String(self.lua.create_string(&text)?))
            }
            Some(_) => self.word(),
            None => Err(self.unexpected(EXPECTED_VALUE, self.at)),
        }
    }

    /// Parses a literal or a number.
    fn word(&mut self) -> Result<Value, Failure> {
        let rest = &self.text[self.at..];
        let literals: [(&[u8], Value); 3] = [
            (b"true", Value::Boolean(true)),
            (b"false", Value::Boolean(false)),
            (b"null", Value::NULL),
        ];
        for (word, value) in literals {
            if rest.starts_with(word) {
                self.at += word.len();
                return Ok(value);
            }
        }
        let length = rest
            .iter()
            .take_while(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.'))
            .count();
        match number(&rest[..length], self.settings.decode_invalid) {
            Some((number, length)) => {
                self.at += length;
                Ok(Value::Number(number))
            }
            None if matches!(rest.first(), Some(b'-' | b'0'..=b'9')) => {
                Err(self.failure(EXPECTED_VALUE, "invalid number", self.at))
            }
            None => Err(self.unexpected(EXPECTED_VALUE, self.at)),
        }
    }

    fn check_depth(&self, depth: usize) -> Result<(), Failure> {
        if depth > self.settings.decode_depth {
            return Err(Failure::Text(format!(
                "Found too many nested data structures ({depth}) at character {}",
                self.at + 1
            )));
        }
        Ok(())
    }

    fn object(&mut self, depth: usize) -> Result<Value, Failure> {
        self.check_depth(depth)?;
        let table = self.lua.create_table()?;
        self.at += 1;
        if self.peek() == Some(b'}') {
            self.at += 1;
            return Ok(Value::Table(table));
        }
        loop {
            if self.peek() != Some(b'"') {
                return Err(self.unexpected("object key string", self.at));
            }
            let key = self.string()?;
            if self.peek() != Some(b':') {
                return Err(self.unexpected("colon", self.at));
            }
            self.at += 1;
            let value = self.value(depth)?;
            table.raw_set(self.lua.create_string(&key)?, value)?;
            match self.peek() {
                Some(b'}') => break self.at += 1,
                Some(b',') => self.at += 1,
                _ => return Err(self.unexpected("comma or object end", self.at)),
            }
        }
        Ok(Value::Table(table))
    }

    fn array(&mut self, depth: usize) -> Result<Value, Failure> {
        self.check_depth(depth)?;
        let table = self.lua.create_table()?;
        if self.settings.marks_arrays {
            table.set_metatable(Some(self.lua.create_table_from([(ARRAY_MARK, true)])?))?;
        }
        self.at += 1;
        if self.peek() == Some(b']') {
            self.at += 1;
            return Ok(Value::Table(table));
        }
        let mut length = 0;
        loop {
            let value = self.value(depth)?;
            length += 1;
            table.raw_set(length, value)?;
            match self.peek() {
                Some(b']') => break self.at += 1,
                Some(b',') => self.at += 1,
                _ => return Err(self.unexpected("comma or array end", self.at)),
            }
        }
        Ok(Value::Table(table))
    }

    /// Parses the string that starts here.
    fn string(&mut self) -> Result<Vec<u8>, Failure> {
        let mut out = Vec::new();
        self.at += 1;
        loop {
            let Some(&byte) = self.text.get(self.at) else {
                return Err(self.failure(EXPECTED_VALUE, "unexpected end of string", self.at));
            };
            self.at += 1;
            match byte {
                b'"' => return Ok(out),
                b'\\' => self.escape(&mut out)?,
                other => out.push(other),
            }
        }
    }

    fn escape(&mut self, out: &mut Vec<u8>) -> Result<(), Failure> {
        let at = self.at - 1;
        let invalid = |decoder: &Self, what: &str| decoder.failure(EXPECTED_VALUE, what, at);
        let Some(&code) = self.text.get(self.at) else {
            return Err(invalid(self, "unexpected end of string"));
        };
        self.at += 1;
        out.push(match code {
            b'"' | b'\\' | b'/' => code,
            b'b' => 8,
            b't' => 9,
            b'n' => 10,
            b'f' => 12,
            b'r' => 13,
            b'u' => {
                let unit = self
                    .hex4()
                    .ok_or_else(|| invalid(self, "invalid unicode escape code"))?;
                let point = match unit {
                    0xd800..=0xdbff => {
                        let low = self.text[self.at..].starts_with(b"\\u").then(|| {
                            self.at += 2;
                            self.hex4()
                        });
                        match low.flatten() {
                            Some(low @ 0xdc00..=0xdfff) => {
                                0x1_0000 + ((unit & 0x3ff) << 10) + (low & 0x3ff)
                            }
                            _ => return Err(invalid(self, "invalid unicode escape code")),
                        }
                    }
                    unit => unit,
                };
                let Some(point) = char::from_u32(point) else {
                    return Err(invalid(self, "invalid unicode escape code"));
                };
                out.extend(point.encode_utf8(&mut [0; 4]).bytes());
                return Ok(());
            }
            _ => return Err(invalid(self, "invalid escape code")),
        });
        Ok(())
    }

    fn hex4(&mut self) -> Option<u32> {
        let digits = self.text.get(self.at..self.at + 4)?;
        let number = digits.iter().try_fold(0, |number, digit| {
            Some(number << 4 | char::from(*digit).to_digit(16)?)
        })?;
        self.at += 4;
        Some(number)
    }
}
