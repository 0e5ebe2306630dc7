//! Generates `coterie-commands.md` from the command table and a server's `HELP` replies.

use coterie_executor::spec::categories;
use coterie_harness::pages::text;
use coterie_harness::{Connection, Protocol, Reply, Server};

use super::commands::callable;
use super::{assert_current, code_list, path, unwrapped};

/// Returns the syntax, description and reply of each form of a command.
fn forms(client: &mut Connection, name: &str) -> String {
    let (container, word) = name.split_once(' ').unwrap_or(("COTERIE", name));
    let lines = client.call(&[container, "HELP"]).items();
    let lines: Vec<String> = lines.iter().map(Reply::text).collect();
    let mut forms = String::new();
    for entry in lines.chunk_by(|_, next| next.starts_with(' ')) {
        if entry[0].split(' ').next() == Some(word) {
            let arguments = &entry[0][word.len()..];
            let about = unwrapped(&entry[1..].concat());
            let (about, reply) = about
                .split_once(" Reply: ")
                .unwrap_or_else(|| panic!("the help of {name} lacks its reply"));
            forms +=
                &format!("```text\n{name}{arguments}\n```\n\n{about}\n\n**Reply:** {reply}\n\n");
        }
    }
    assert!(!forms.is_empty(), "{container} HELP lacks {word}");
    forms
}

fn assert_fields_are_named(reply: &Reply, page: &str) {
    if let Reply::Map(pairs) = reply {
        for (field, _) in pairs {
            let field = format!("`{}`", field.text());
            assert!(page.contains(&field), "coterie-commands.md lacks {field}");
        }
    }
    for item in reply.items() {
        assert_fields_are_named(&item, page);
    }
}

#[test]
fn the_page_is_current() {
    let server = Server::subject();
    let mut client = server.connect_as(Protocol::Resp3);
    let mut commands = Vec::from_iter(callable());
    commands.retain(|(name, _)| name.starts_with("COTERIE") && !name.ends_with(" HELP"));
    // Only tools need these, so they come last.
    commands.sort_by_key(|(name, _)| name.starts_with("COTERIE.BACKUP"));
    let mut page = String::new();
    for (name, spec) in commands {
        let forms = forms(&mut client, &name);
        let categories = code_list(categories::of(spec).map(|it| format!("@{it}")));
        page += &format!("\n## {name}\n\n{forms}**ACL categories:** {categories}\n");
    }
    assert_current("coterie-commands.md", &page);

    let page = text(&path("coterie-commands.md"));
    for line in [
        "COTERIE.CONSISTENCY",
        "COTERIE.LAYOUT GET",
        "COTERIE.POLICY GET 0",
        "COTERIE.REGION STATUS",
        "COTERIE.TOPOLOGY",
        "COTERIE.UPGRADE STATUS",
        "COTERIE.BACKUP BASE 0",
        "COTERIE.BACKUP CURSORS",
        "COTERIE.BACKUP CUT",
        "COTERIE.BACKUP DIGEST 0",
        "COTERIE.BACKUP SNAPSHOT 0",
        "COTERIE.BACKUP STATE",
    ] {
        let reply = client.run(line);
        assert!(matches!(reply, Reply::Map(_)), "{line}: {}", reply.text());
        assert_fields_are_named(&reply, &page);
    }
}
