//! The options of a vector field.

use coterie_vector::{Element, Hnsw, Metric, Space};

use crate::args::{self, Args, upper};
use crate::error::{Error, Result, invalid, shown};

const COMPRESSIONS: [&str; 7] = [
    "SQ8",
    "LVQ8",
    "LVQ4",
    "LVQ4X4",
    "LVQ4X8",
    "LEANVEC4X8",
    "LEANVEC8X8",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Flat,
    Hnsw,
    /// HNSW serves it.
    Vamana,
}

impl Algorithm {
    pub fn parse(name: &[u8]) -> Result<Algorithm> {
        let all = [Algorithm::Flat, Algorithm::Hnsw, Algorithm::Vamana];
        all.into_iter()
            .find(|algorithm| algorithm.name() == upper(name))
            .ok_or_else(|| {
                invalid!(
                    "Bad arguments for vector similarity algorithm: Unknown argument `{}`",
                    shown(name)
                )
            })
    }

    pub fn name(self) -> &'static str {
        match self {
            Algorithm::Flat => "FLAT",
            Algorithm::Hnsw => "HNSW",
            Algorithm::Vamana => "SVS-VAMANA",
        }
    }

    /// Returns the options that it takes besides the type, the dimensions and the metric.
    #[rustfmt::skip]
    pub fn options(self) -> &'static [&'static str] {
        match self {
            Algorithm::Flat => &["INITIAL_CAP", "BLOCK_SIZE"],
            Algorithm::Hnsw => &[
                "M", "EF_CONSTRUCTION", "EF_RUNTIME", "EPSILON", "INITIAL_CAP", "BLOCK_SIZE", "RERANK", "COMPRESSION",
                "TRAINING_THRESHOLD",
            ],
            Algorithm::Vamana => &[
                "GRAPH_MAX_DEGREE", "CONSTRUCTION_WINDOW_SIZE", "SEARCH_WINDOW_SIZE", "EPSILON", "COMPRESSION",
                "TRAINING_THRESHOLD", "REDUCE",
            ],
        }
    }
}

#[derive(Clone)]
pub(crate) struct VectorOptions {
    pub algorithm: Algorithm,
    pub space: Space,
    pub graph: Hnsw,
    /// The further options as they were given. Those for capacity and compression are kept only for Redis.
    given: Vec<(&'static str, Vec<u8>)>,
}

impl VectorOptions {
    pub fn parse(args: &mut Args<'_>) -> Result<VectorOptions> {
        let algorithm = Algorithm::parse(args.value("vector similarity algorithm")?)?;
        let words = args.list("vector similarity number of parameters")?;
        if words.len() % 2 != 0 {
            return Err(invalid!(
                "Bad number of arguments for vector similarity index: got {} but expected even number",
                words.len()
            ));
        }
        let (mut element, mut dimensions, mut metric, mut given) = (None, None, None, Vec::new());
        for &[name, value] in words.as_chunks().0 {
            let name = upper(name);
            match name.as_str() {
                "TYPE" => {
                    element = Some(Element::from_name(value).ok_or_else(|| bad(algorithm, &name))?)
                }
                "DIM" => {
                    dimensions = Some(args::count(value, &name).map_err(|_| bad(algorithm, &name))?)
                }
                "DISTANCE_METRIC" => {
                    metric = Some(Metric::from_name(value).ok_or_else(|| bad(algorithm, &name))?)
                }
                _ => {
                    let option = algorithm.options().iter().find(|option| **option == name);
                    let option = option.ok_or_else(|| {
                        invalid!("Bad arguments for algorithm {}: {name}", algorithm.name())
                    })?;
                    given.retain(|(other, _)| other != option);
                    given.push((*option, value.to_vec()));
                }
            }
        }
        let lacks = |name| {
            invalid!(
                "Missing mandatory parameter: cannot create {} index without specifying {name} argument",
                algorithm.name()
            )
        };
        let space = Space::new(
            element.ok_or_else(|| lacks("TYPE"))?,
            dimensions.ok_or_else(|| lacks("DIM"))?,
            metric.ok_or_else(|| lacks("DISTANCE_METRIC"))?,
        );
        let space = space.map_err(|error| invalid!("{}: {error}", bad(algorithm, "DIM")))?;
        let options = VectorOptions {
            algorithm,
            space,
            graph: graph(algorithm, &given)?,
            given,
        };
        options.check_compression()?;
        Ok(options)
    }

    fn check_compression(&self) -> Result<()> {
        match self.given("COMPRESSION") {
            Some(name) if !COMPRESSIONS.contains(&upper(name).as_str()) => {
                Err(bad(self.algorithm, "COMPRESSION"))
            }
            Some(_) if !matches!(self.space.element(), Element::Float32 | Element::Float16) => Err(
                invalid!("Compression is supported only for the types FLOAT32 and FLOAT16"),
            ),
            None if self.given("TRAINING_THRESHOLD").is_some() => Err(invalid!(
                "TRAINING_THRESHOLD is irrelevant when compression was not requested"
            )),
            _ => Ok(()),
        }
    }

    pub fn given(&self, option: &str) -> Option<&[u8]> {
        self.given
            .iter()
            .find(|(name, _)| *name == option)
            .map(|(_, value)| &value[..])
    }

    pub(crate) fn new_index(&self) -> coterie_vector::Index {
        let algorithm = match self.algorithm {
            Algorithm::Flat => coterie_vector::Algorithm::Flat,
            Algorithm::Hnsw | Algorithm::Vamana => coterie_vector::Algorithm::Hnsw(self.graph),
        };
        coterie_vector::Index::new(self.space, algorithm)
            .expect("parsing has validated the parameters")
    }

    pub(super) fn push_args(&self, args: &mut Vec<Vec<u8>>) {
        let space = self.space;
        let (count, dimensions) = (
            (6 + 2 * self.given.len()).to_string(),
            space.dimensions().to_string(),
        );
        args.extend(
            [
                self.algorithm.name(),
                &count,
                "TYPE",
                space.element().name(),
            ]
            .map(Vec::from),
        );
        args.extend(["DIM", &dimensions, "DISTANCE_METRIC", space.metric().name()].map(Vec::from));
        args.extend(
            self.given
                .iter()
                .flat_map(|(name, value)| [Vec::from(*name), value.clone()]),
        );
    }
}

fn bad(algorithm: Algorithm, option: &str) -> Error {
    invalid!(
        "Bad arguments for vector similarity {} index `{option}`",
        algorithm.name()
    )
}

fn graph(algorithm: Algorithm, given: &[(&str, Vec<u8>)]) -> Result<Hnsw> {
    let mut graph = Hnsw::default();
    for (name, value) in given {
        let count = || args::count(value, name).map_err(|_| bad(algorithm, name));
        match *name {
            "M" => graph.m = count()?,
            // The bottom layer of HNSW has twice M links.
            "GRAPH_MAX_DEGREE" => graph.m = count()?.div_ceil(2),
            "EF_CONSTRUCTION" | "CONSTRUCTION_WINDOW_SIZE" => graph.ef_construction = count()?,
            "EF_RUNTIME" | "SEARCH_WINDOW_SIZE" => graph.ef_runtime = count()?,
            "EPSILON" => graph.epsilon = args::number(value, name)?,
            "COMPRESSION" | "RERANK" => {}
            _ => _ = count()?,
        }
    }
    graph.validate().map_err(|error| {
        invalid!(
            "Bad arguments for vector similarity {} index: {error}",
            algorithm.name()
        )
    })?;
    Ok(graph)
}
