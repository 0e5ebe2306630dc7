//! The examples of the cost sweep, read from `examples.txt`. `tools/sweep/README.md` is the manual.

mod template;

pub use template::{CLEANUP, Command, ELEMENT_BYTES, Variables};

/// How something depends on the number of elements.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Growth {
    Nothing,
    /// Constant or logarithmic.
    Constant,
    /// Linear, with or without a logarithmic factor.
    Linear,
}

/// A request with the size of its job. Texts are templates for [`Variables::commands`].
#[derive(Clone, Copy, Debug)]
pub struct Example {
    pub work: Growth,
    pub change: Growth,
    pub reply: Growth,
    /// Commands that precede each run, and are not measured.
    pub preparation: &'static str,
    pub request: &'static str,
}

impl Example {
    /// Returns whether neither the request nor its preparation handles a whole value.
    pub fn is_cheap(&self) -> bool {
        self.work == Growth::Constant && !self.preparation.contains("COPY")
    }
}

/// Data, and the examples that run on it.
pub struct Fixture {
    pub name: &'static str,
    /// The templates that create the data in an empty database.
    pub setup: Vec<&'static str>,
    pub examples: Vec<Example>,
}

impl Fixture {
    /// Returns the name of an example in reports and filters.
    pub fn label(&self, example: &Example) -> String {
        format!("{}: {}", self.name, example.request)
    }
}

/// Returns the examples whose label contains `filter`, by fixture.
pub fn fixtures(filter: &str) -> Vec<Fixture> {
    let sections = include_str!("../examples.txt").split("\n[").skip(1);
    let mut fixtures = Vec::from_iter(sections.map(fixture));
    let any_type = fixtures.remove(0).examples;
    fixtures.retain_mut(|fixture| {
        let mut examples = std::mem::take(&mut fixture.examples);
        if fixture.setup.iter().any(|it| it.contains(" @a ")) {
            examples.splice(..0, any_type.iter().copied());
        }
        examples.retain(|it| fixture.label(it).contains(filter));
        fixture.examples = examples;
        !fixture.examples.is_empty()
    });
    fixtures
}

fn fixture(section: &'static str) -> Fixture {
    let (name, body) = section.split_once(']').expect("a heading");
    let lines = (body.lines()).filter(|it| !it.is_empty() && !it.starts_with('#'));
    let (mut setup, mut examples) = (Vec::new(), Vec::new());
    for line in lines {
        match line.strip_prefix("+ ") {
            Some(template) => setup.push(template),
            None => examples.push(example(line).unwrap_or_else(|| panic!("no example: {line}"))),
        }
    }
    Fixture {
        name,
        setup,
        examples,
    }
}

fn example(line: &'static str) -> Option<Example> {
    let mut words = line.splitn(4, ' ');
    let mut growth = || match words.next()? {
        "0" => Some(Growth::Nothing),
        "1" => Some(Growth::Constant),
        "n" => Some(Growth::Linear),
        _ => None,
    };
    let (work, change, reply) = (growth()?, growth()?, growth()?);
    let commands = words.next()?.trim();
    let (preparation, request) = commands.split_once(" => ").unwrap_or(("", commands));
    Some(Example {
        work,
        change,
        reply,
        preparation,
        request,
    })
}
