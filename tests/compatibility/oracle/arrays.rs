//! Generated commands on arrays, run on both servers.

use coterie_harness::{Protocol, Server};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::string::string_regex;
use proptest::test_runner::{TestCaseError, TestRunner};

use super::generated::{Sequence, compare, config};

/// Command lines as a regular expression, in which `#` stands for an index and `%` for a value.
const LINES: &[&str] = &[
    "ARSET k0 #( %){1,12}",
    "ARMSET k0( # %){1,4}",
    "ARINSERT k0( %){1,4}",
    "ARRING k0 #( %){1,6}",
    "AR(SEEK|GET) k0 #",
    "AR(DEL|DELRANGE|MGET) k0( #){1,4}",
    "AR(LEN|COUNT|NEXT) k0",
    "AR(GETRANGE|SCAN) k0 # #( LIMIT #)?",
    "ARLASTITEMS k0 #( REV)?",
    "AROP k0 # # (SUM|MIN|MAX|AND|OR|XOR|USED|MATCH %)",
    r"ARGREP k0 (#|-|\+) (#|-|\+)( (EXACT %|MATCH %|GLOB [aB1*?]{1,3}|RE \^?[aB1.][*+?|]?[b0$]|AND|OR|NOCASE|WITHVALUES|LIMIT #)){1,4}",
    "(SET k1 text|AR(SET|MSET|INSERT|RING|SEEK|GET|DEL|SCAN|LASTITEMS) k1( #){1,2})",
];
const INDEX: &str = "([0-9]|[0-9]|[0-9]|[12][0-9]|(409[56]|-1|x|1844674407370955161[345]))";
const VALUE: &str = r"([abAB]{1,9}|-?[0-9]{1,20}|-?[0-9]{1,7}\.[0-9]{1,5}|[0-9]e-?[0-9]{1,2})";

#[test]
fn fuzz_sequences() {
    let (subject, oracle) = (Server::subject(), Server::redis_8());
    let line = string_regex(&LINES.join("|").replace('#', INDEX).replace('%', VALUE)).unwrap();
    let sequence = vec(line, 1..40).prop_map(|mut lines| {
        lines.push("ARSCAN k0 0 18446744073709551614".into());
        Sequence(
            lines
                .iter()
                .map(|it| it.split(' ').map(Vec::from).collect())
                .collect(),
        )
    });
    let cases = (prop::sample::select(Protocol::BOTH.to_vec()), sequence);
    let outcome = TestRunner::new(config()).run(&cases, |(protocol, Sequence(commands))| {
        compare(
            &mut subject.connect_as(protocol),
            &mut oracle.connect_as(protocol),
            &commands,
        )
        .map_err(TestCaseError::fail)
    });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
}
