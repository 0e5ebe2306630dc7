//! Documents at their real sizes: an edit of a million values allocates little, and memory is reported truly.

use coterie_json::commands::{self, Call, Change, Documents, Error, Handler};
use coterie_json::{Budget, Document};
use coterie_protocol::{OwnedRequest, ReplyWriter, RespVersion};
use coterie_types::Value;
use tikv_jemalloc_ctl::thread::{allocatedp, deallocatedp};

fn allocated() -> usize {
    // SAFETY: The counter is read at once, on the running thread that it belongs to.
    unsafe { allocatedp::read().unwrap().get() as usize }
}

fn freed() -> usize {
    // SAFETY: The counter is read at once, on the running thread that it belongs to.
    unsafe { deallocatedp::read().unwrap().get() as usize }
}

struct Key(Document);

impl Documents for Key {
    fn get(&self, _: &[u8]) -> Result<Option<&Document>, Error> {
        Ok(Some(&self.0))
    }
}

impl Key {
    /// Makes a container of some items.
    fn of([open, close]: [char; 2], count: usize, item: fn(usize) -> String) -> Key {
        let items = Vec::from_iter((0..count).map(item)).join(",");
        Key(Document::parse(format!("{open}{items}{close}").as_bytes()).unwrap())
    }

    /// Runs a command while a snapshot is held, and returns the length of its edit.
    fn edit(&mut self, handler: Handler, arguments: &[&str], budget: &Budget) -> usize {
        let (request, mut out) = (
            OwnedRequest::new(&[&["name", "key"], arguments].concat()),
            Vec::new(),
        );
        let reply = &mut ReplyWriter::new(&mut out, RespVersion::Resp2);
        let writes = handler(&mut Call {
            request: request.request(),
            documents: self,
            reply,
            budget,
            creates_paths: false,
        })
        .unwrap();
        let Change::Edit(edit) = &writes[0].change else {
            panic!("{arguments:?} makes no edit");
        };
        let _snapshot = self.0.snapshot();
        self.0.apply(edit).unwrap();
        edit.len()
    }

    fn check_cheap(&mut self, handler: Handler, arguments: &[&str]) {
        let before = allocated();
        let edit_bytes = self.edit(handler, arguments, &Budget::short());
        let allocated = allocated() - before;
        assert!(
            edit_bytes < 40 && allocated < 200_000,
            "{arguments:?}: {edit_bytes}, {allocated}"
        );
    }

    /// Checks that the document frees what it reports, apart from the rounding to size classes, and returns that.
    fn free(self) -> usize {
        let (reported, before) = (self.0.allocated_bytes(), freed());
        drop(self);
        let freed = freed() - before;
        assert!(
            (freed * 4 / 5..=freed + 64).contains(&reported),
            "{reported} reported, {freed} freed"
        );
        reported
    }
}

#[test]
fn an_array_of_a_million_numbers() {
    let mut key = Key::of(['[', ']'], 1_000_000, |it| format!("{it}.5"));
    key.check_cheap(commands::arrappend, &["$", "1"]);
    key.check_cheap(commands::arrinsert, &["$", "0", "\"a\""]);
    key.check_cheap(commands::numincrby, &["$[500000]", "1"]);
    key.check_cheap(commands::del, &["$[700000]"]);
    key.check_cheap(commands::arrpop, &["$", "12345"]);
    key.check_cheap(commands::arrtrim, &["$", "1000", "900999"]);
    assert!(key.free() < 900_000 * 9 / 2);
}

#[test]
fn an_object_of_a_million_members() {
    let mut key = Key::of(['{', '}'], 1_000_000, |it| format!("\"m{it}\":{it}"));
    key.check_cheap(commands::set, &["$.new", "[1]"]);
    key.check_cheap(commands::del, &["$.m3"]);
    key.check_cheap(commands::merge, &["$", r#"{"m4":null,"m999999":1}"#]);
    key.check_cheap(commands::arrappend, &["$.new", "2"]);
    assert_eq!(
        key.0
            .root()
            .as_object()
            .unwrap()
            .get("m777777")
            .unwrap()
            .as_f64(),
        Some(777_777.0)
    );
    assert!(key.free() < 25_000_000);
}

#[test]
fn a_long_string() {
    let mut key = Key::of(['"', '"'], 1_000_000, |it| it.to_string());
    let length = key.0.root().as_str().unwrap().len();
    for _ in 0..1000 {
        key.check_cheap(commands::strappend, &["$", "\"abc\""]);
    }
    assert_eq!(key.0.root().as_str().unwrap()[length..], "abc".repeat(1000));
    assert!(key.free() < length + 10_000);
}

#[test]
fn removals_give_memory_back() {
    let mut key = Key::of(['{', '}'], 100_000, |it| format!("\"m{it}\":{}", it % 100));
    key.edit(commands::del, &["$[?(@>0)]"], &Budget::full());
    assert_eq!(key.0.root().as_object().unwrap().len(), 1000);
    assert!(key.free() < 40_000);
}
