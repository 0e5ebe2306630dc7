//! Turns the templates of examples into commands.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::LazyLock;

/// The length of `$v`, and so about that of an element.
pub const ELEMENT_BYTES: usize = 200;
/// The template that removes the keys of one run.
pub const CLEANUP: &str = "DEL @new @other";

/// A command's name and arguments.
pub type Command = Vec<Vec<u8>>;

static FILLER: LazyLock<String> = LazyLock::new(|| {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let letter = |at| char::from(b'a' + (hasher.hash_one(at) % 26) as u8);
    (0..ELEMENT_BYTES).map(letter).collect()
});

/// The values of a template's variables.
#[derive(Clone, Debug)]
pub struct Variables {
    /// `$n`.
    pub elements: usize,
    /// Whether all keys have the same hash tag.
    pub is_tagged: bool,
    /// `$reply`: the last string or number in the replies to the preparation.
    pub reply: Vec<u8>,
    /// `$i`.
    run: usize,
}

impl Variables {
    pub fn new(elements: usize, is_tagged: bool) -> Self {
        Variables {
            elements,
            is_tagged,
            reply: Vec::new(),
            // Above all elements, and long enough as a time to live.
            run: 100_000 + elements,
        }
    }

    /// Returns the variables of a further run, which has a higher `$i` and keys of its own.
    pub fn next_run(&mut self) -> Self {
        self.run += 1;
        self.clone()
    }

    pub fn commands(&self, template: &str) -> Vec<Command> {
        let mut commands = vec![Command::new()];
        let text = self.repeat(&self.substitute(template));
        for (index, part) in text.split('\'').enumerate() {
            let words = match index % 2 {
                0 => part.split_ascii_whitespace().collect(),
                _ => vec![part],
            };
            for word in words {
                let command = commands.last_mut().expect("at least one");
                match word {
                    ";" => commands.push(Command::new()),
                    "$reply" => command.push(self.reply.clone()),
                    // Filled in last, so that the text to be split is short.
                    _ => command.push(word.replace("$v", &FILLER).into()),
                }
            }
        }
        commands.retain(|it| !it.is_empty());
        commands
    }

    fn substitute(&self, template: &str) -> String {
        // Tags of their own keep these keys in the same two partitions from run to run.
        let text = (template.replace("@new", "@{new}$i")).replace("@other", "@{other}$i");
        let tag = if self.is_tagged { "{tag}" } else { "" };
        let parts = text.split("@@").map(|it| it.replace('@', tag));
        (Vec::from_iter(parts).join("@"))
            .replace("$n", &self.elements.to_string())
            .replace("$i", &self.run.to_string())
            .replace("\\n", "\n")
    }

    fn repeat(&self, text: &str) -> String {
        let mut parts = text.split("<<");
        let mut whole = String::from_iter(parts.next());
        for part in parts {
            let (body, rest) = part.split_once(">>").expect("the end of a repetition");
            whole.extend((1..=self.elements).map(|j| body.replace("$j", &j.to_string())));
            whole.push_str(rest);
        }
        whole
    }
}
