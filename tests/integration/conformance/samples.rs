//! The data types under test, each as commands in which `@` stands for a key.

/// Commands of one data type.
pub struct Sample {
    /// The reply of `TYPE`.
    pub name: &'static str,
    /// Each creates a value in another of the type's forms in memory.
    pub creations: Vec<String>,
    /// Together they make each kind of edit. They fit each value any number of times, and always change it.
    pub edits: &'static [&'static str],
    /// Replies with the whole value.
    pub read: &'static str,
    /// The events of a creation and of the first edits, each as some of its values with spaces between them.
    pub events: &'static [&'static str],
}

pub fn all() -> Vec<Sample> {
    let mut all = vec![json(), super::arrays::sample()];
    all.extend(super::sketches::samples());
    all.push(super::vector_sets::sample());
    all.push(super::series::sample());
    all
}

fn json() -> Sample {
    let document = |rows: usize| {
        let rows =
            (0..rows).map(|it| format!(r#"{{"id":{it},"name":"row {it}","at":[{it}.5,2]}}"#));
        let rows = Vec::from_iter(rows).join(",");
        format!(r#"JSON.SET @ $ '{{"n":0,"text":"é","list":[1,2],"rows":[{rows}]}}'"#)
    };
    Sample {
        name: "ReJSON-RL",
        creations: vec![document(1), document(1500)],
        edits: &[
            "JSON.NUMINCRBY @ $.n 1",
            r#"JSON.ARRAPPEND @ $.list '"x"' 2.5"#,
            "JSON.ARRPOP @ $.list 0",
            r#"JSON.STRAPPEND @ $.text '"+"'"#,
            r#"JSON.SET @ $.rows[0].new '{"a":null}'"#,
            "JSON.DEL @ $.rows[0].new.a",
        ],
        read: "JSON.GET @",
        events: &[
            "jsonset $",
            "jsonset $['n'] 1",
            r#"jsonsplice $['list'] 2 ["x",2.5]"#,
            "jsonsplice $['list'] 1 []",
            r#"jsonsplice $['text'] 2 "+""#,
            r#"jsonset $['rows'][0]['new'] {"a":null}"#,
            "jsondel $['rows'][0]['new']['a']",
        ],
    }
}
