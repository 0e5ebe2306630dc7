//! Words are found however their punctuation, spaces, case and accents were typed.

use proptest::prelude::*;

use super::store::{Store, Stored};
use crate::Command::Search;

fn with_text(language: &str, text: &str) -> Store {
    let mut store = Store::with(&format!("LANGUAGE {language} SCHEMA body TEXT"), &[]);
    store.put(b"doc", Stored::hash(&["body", text]), None);
    store
}

fn finds(store: &Store, query: &str) -> bool {
    store.run(Search, &[query.into()]).unwrap()[0] == 1
}

#[test]
fn a_word_is_found_in_any_spelling() {
    for (language, text, query) in [
        ("english", "She said “refund” twice", "refund"),
        (
            "english",
            "She said “refunds” twice",
            "\"said refunds twice\"",
        ),
        ("english", "Ask for the refund", "“the refunds”"),
        ("english", "The customer’s parcel", "customer"),
        ("english", "The customer's parcel", "customer’s"),
        ("english", "Sent today—late again…", "today again"),
        ("english", "Sent today — late", "\"today late\""),
        ("english", "my dog’s bone", "(my dog’s bone)=>{$slop:0}"),
        ("english", "Sent today", "sent — today"),
        ("english", "Weighs 10\u{a0}kg", "kg"),
        ("english", "Weighs 10 kg", "10\u{a0}kg"),
        ("english", "great👍", "great 👍"),
        ("english", "Acme™ shoes", "\"acme shoes\""),
        ("english", "\u{feff}Invoice of May", "invoice"),
        (
            "english",
            "in\u{ad}voice\u{200b}ﬁle ＡＢＣ",
            "invoice file abc",
        ),
        ("english", "ΚΟΣΜΟΣ", "κοσμος"),
        ("german", "Hauptstraße", "HAUPTSTRASSE"),
        ("french", "près de l’hôtel", "hôtel"),
        ("french", "un the\u{301}a\u{302}tre", "théâtre"),
        ("french", "un théâtre", "the\u{301}a\u{302}*"),
        ("spanish", "¿Dónde está?", "dónde"),
        ("turkish", "İstanbul", "istanbul"),
        ("turkish", "IŞIK", "ışık"),
        ("chinese", "他说“Rust”很快", "rust"),
        ("chinese", "这是内存数据网格", "内存*"),
        ("chinese", "这是内存数据网格", "内存网格"),
    ] {
        assert!(
            finds(&with_text(language, text), query),
            "{query} in {text}"
        );
    }
}

#[test]
fn other_words_are_not_found() {
    for (language, text, query) in [
        ("english", "She said “refund” twice", "\"said twice\""),
        ("english", "She said “refund” twice", "said -refund"),
        ("english", "Sent today", "—"),
        ("english", "Sent today", "— -late"),
        ("english", "Costs 5 £", "costs €"),
        ("english", "food", "w'foo？'"),
        ("english", "Sent today", "today—late"),
        ("french", "un théâtre", "theatre"),
        ("chinese", "存在于内部", "内存"),
    ] {
        assert!(
            !finds(&with_text(language, text), query),
            "{query} in {text}"
        );
    }
}

proptest! {
    /// Programs may rely on this, since it was the only way to find such text.
    #[test]
    fn fuzz_a_token_is_found_as_it_is_written(
        tokens in prop::collection::vec("[bIİıßσΣé\u{301}“’—…👍❤™\u{a0}\u{ad}\u{200b}ﬁ内]{2,5}", 1..4),
        language in prop::sample::select(&["english", "turkish"][..]),
    ) {
        let text = tokens.join(" ");
        let store = with_text(language, &text);
        let token = &tokens[0];
        for query in [text.clone(), format!("\"{text}\""), format!("{token}*"), format!("*{token}"), format!("%{token}%")] {
            prop_assert!(finds(&store, &query), "{query}");
        }
    }
}
