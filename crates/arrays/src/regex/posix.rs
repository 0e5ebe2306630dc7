//! Translates extended POSIX expressions, with the escapes and flags that Redis accepts, to the syntax of `regex-automata`.

use coterie_types::command::{Error, Outcome};

const REPETITIONS_MAX: u64 = 255;
const CLASSES: &str = "alnum alpha blank cntrl digit graph lower print punct space upper xdigit";

const BAD_BRACES: &str = "Invalid contents of {}";
const BAD_CLASS: &str = "Unknown character class name";
const BAD_GROUP: &str = "Invalid regexp";
const BAD_RANGE: &str = "Invalid character range";
const OPEN_BRACE: &str = "Missing '}'";

fn invalid(reason: &str) -> Error {
    Error::Line(format!("ERR invalid regular expression: {reason}").into())
}

pub fn translate(pattern: &[u8]) -> Outcome<String> {
    if pattern.is_empty() {
        return Err(Error::line("ERR regular expression is empty"));
    }
    let mut translator = Translator {
        rest: pattern,
        out: String::new(),
        depth: 0,
        branch_start: 0,
    };
    while let Some(&byte) = translator.rest.split_off_first() {
        translator.item(byte)?;
    }
    match translator.depth {
        0 => Ok(translator.out),
        _ => Err(invalid("Missing ')'")),
    }
}

struct Translator<'p> {
    rest: &'p [u8],
    out: String,
    /// The number of open groups.
    depth: usize,
    /// The last place in `out` at which nothing could be repeated.
    branch_start: usize,
}

impl<'p> Translator<'p> {
    fn item(&mut self, byte: u8) -> Outcome {
        match byte {
            b'\\' => self.escape()?,
            b'[' => self.bracket()?,
            b'(' => self.group()?,
            b')' if self.depth > 0 => {
                self.depth -= 1;
                self.out.push(')');
            }
            b'|' => self.begin_branch("|"),
            b'*' | b'+' | b'?' | b'{' => self.repetition(byte)?,
            b'.' | b'^' | b'$' => self.out.push(byte.into()),
            _ => self.literal(byte),
        }
        Ok(())
    }

    fn begin_branch(&mut self, text: &str) {
        self.out += text;
        self.branch_start = self.out.len();
    }

    fn literal(&mut self, byte: u8) {
        self.out += &format!("\\x{byte:02x}");
    }

    fn skip(&mut self, text: &str) -> bool {
        self.rest
            .strip_prefix(text.as_bytes())
            .map(|rest| self.rest = rest)
            .is_some()
    }

    /// Takes the bytes before a text, and passes that too.
    fn until(&mut self, text: &str) -> Option<&'p [u8]> {
        let taken = self
            .rest
            .split_off(..memchr::memmem::find(self.rest, text.as_bytes())?);
        self.skip(text);
        taken
    }

    fn number(&mut self, radix: u32, digits_max: usize) -> Option<u64> {
        let digits = self
            .rest
            .iter()
            .map_while(|it| char::from(*it).to_digit(radix));
        digits.take(digits_max).fold(None, |number, digit| {
            self.rest = &self.rest[1..];
            Some(
                number
                    .unwrap_or(0_u64)
                    .saturating_mul(radix.into())
                    .saturating_add(digit.into()),
            )
        })
    }

    fn escape(&mut self) -> Outcome {
        match *self
            .rest
            .split_off_first()
            .ok_or_else(|| invalid("Trailing backslash"))?
        {
            b'0'..=b'9' => {
                return Err(Error::line(
                    "ERR regular expression backreferences are not supported",
                ));
            }
            byte if b"afnrtdDsSwWbB<>".contains(&byte) => self.out.extend(['\\', byte.into()]),
            b'e' => self.literal(0x1b),
            b'x' => {
                let has_braces = self.skip("{");
                let code = self.number(16, if has_braces { usize::MAX } else { 2 });
                if has_braces && !self.skip("}") {
                    return Err(invalid(OPEN_BRACE));
                }
                match u8::try_from(code.unwrap_or(0)) {
                    Ok(byte) => self.literal(byte),
                    Err(_) => self.out += r"[^\x00-\xff]",
                }
            }
            b'Q' => {
                let quoted = self
                    .until(r"\E")
                    .unwrap_or_else(|| std::mem::take(&mut self.rest));
                quoted.iter().for_each(|it| self.literal(*it));
            }
            byte => self.literal(byte),
        }
        Ok(())
    }

    fn group(&mut self) -> Outcome {
        let (has_flags, mut case, mut is_negated) = (self.skip("?"), "", false);
        while has_flags && !self.skip(":") {
            match self.rest.split_off_first() {
                Some(b'i') => case = if is_negated { "-i" } else { "i" },
                Some(b'-') => is_negated = true,
                // These only choose among matches.
                Some(b'U' | b'r') => {}
                Some(b'#') => return self.until(")").map(drop).ok_or_else(|| invalid(BAD_GROUP)),
                Some(b')') => {
                    self.begin_branch(&format!("(?s{case})"));
                    return Ok(());
                }
                _ => return Err(invalid(BAD_GROUP)),
            }
        }
        self.depth += 1;
        self.begin_branch(&format!("(?{case}:"));
        Ok(())
    }

    fn repetition(&mut self, operator: u8) -> Outcome {
        let text = match operator {
            b'{' => self.bounds()?,
            _ => char::from(operator).into(),
        };
        if !self.skip("?") && matches!(self.rest, [b'*' | b'+', ..]) {
            return Err(invalid("Invalid use of repetition operators"));
        }
        if self.out.len() > self.branch_start {
            // Laziness changes no outcome, and keeps a further `?` a repetition.
            self.out.extend([&text, "?"]);
        }
        Ok(())
    }

    fn bounds(&mut self) -> Outcome<String> {
        if self.rest.is_empty() {
            return Err(invalid(OPEN_BRACE));
        }
        let (least, has_comma) = (self.number(10, usize::MAX), self.skip(","));
        let most = if has_comma {
            self.number(10, usize::MAX)
        } else {
            least
        };
        if most.is_some() && least > most {
            return Err(invalid(BAD_BRACES));
        }
        if least.max(most) > Some(REPETITIONS_MAX) {
            return Err(invalid("Maximum repetition in {} larger than 255"));
        }
        if least.is_none() && !has_comma || !self.skip("}") {
            return Err(invalid(BAD_BRACES));
        }
        Ok(format!(
            "{{{},{}}}",
            least.unwrap_or(0),
            most.map_or(String::new(), |it| it.to_string())
        ))
    }

    fn bracket(&mut self) -> Outcome {
        let opening = if self.skip("^") { "[^" } else { "[" };
        self.out += opening;
        self.member(true)?;
        while !self.skip("]") {
            self.member(false)?;
        }
        self.out.push(']');
        Ok(())
    }

    fn member(&mut self, is_first: bool) -> Outcome {
        match *self.rest {
            [] => return Err(invalid("Missing ']'")),
            [low, b'-', high, ref rest @ ..] if high != b']' => {
                if low > high {
                    return Err(invalid(BAD_RANGE));
                }
                self.out += &format!("\\x{low:02x}-\\x{high:02x}");
                self.rest = rest;
            }
            [b'[', b'.' | b'=', ..] => return Err(invalid("Unknown collating element")),
            [b'[', b':', ref rest @ ..] => {
                self.rest = rest;
                let name = self.until(":]");
                let known = CLASSES.split(' ').find(|it| name == Some(it.as_bytes()));
                self.out
                    .extend(["[:", known.ok_or_else(|| invalid(BAD_CLASS))?, ":]"]);
            }
            [b'-', next, ..] if !is_first && next != b']' => return Err(invalid(BAD_RANGE)),
            [byte, ref rest @ ..] => {
                self.literal(byte);
                self.rest = rest;
            }
        }
        Ok(())
    }
}
