//! Edits, against a model.

use coterie_base::test_hooks::unit_tests::quick_or_full;
use coterie_types::{Change, DataType, Value};
use proptest::prelude::*;

use super::{Model, damage, damaged, models, strings, text_of};
use crate::edit::{Action, Operation};
use crate::location::{Location, Step};
use crate::{Document, JsonType, Node, Path};

/// The choices that make one operation, whatever the document is.
#[derive(Clone, Debug)]
struct Choices {
    descent: Vec<usize>,
    numbers: [usize; 3],
    name: String,
    value: Model,
}

fn choices() -> impl Strategy<Value = Choices> {
    let number = || 0..1000usize;
    let value = prop_oneof![1 => models(), 3 => super::integers()];
    (
        prop::collection::vec(number(), 0..3),
        [number(), number(), number()],
        strings(),
        value,
    )
        .prop_map(|(descent, numbers, name, value)| Choices {
            descent,
            numbers,
            name,
            value,
        })
}

/// Changes the model, and appends the operation that does the same.
fn operate(mut model: &mut Model, choices: &Choices, edit: &mut Vec<u8>) {
    for choice in &choices.descent {
        let count = match model {
            Model::Array(elements) => elements.len(),
            Model::Object(members) => members.len(),
            _ => 0,
        };
        let Some(index) = choice.checked_rem(count) else {
            break;
        };
        model = match model {
            Model::Array(elements) => {
                Step::Index(index).encode(edit);
                &mut elements[index]
            }
            Model::Object(members) => {
                Step::Name(members[index].0.as_bytes()).encode(edit);
                &mut members[index].1
            }
            _ => unreachable!(),
        };
    }
    let ([how, first, second], Choices { name, value, .. }) = (choices.numbers, choices);
    let inserted = vec![value.clone(); how / 2 % 4];
    let (document, array) = (value.document(), Model::Array(inserted.clone()).document());
    let action = match model {
        Model::Array(elements) if how % 2 == 0 && !elements.is_empty() => {
            Step::Index(first % elements.len()).encode(edit);
            elements.remove(first % elements.len());
            Action::Remove
        }
        Model::Array(elements) => {
            let offset = first % (elements.len() + 1);
            let removed = if second < 600 {
                0
            } else {
                second % (elements.len() - offset + 1)
            };
            elements.splice(offset..offset + removed, inserted);
            Action::Splice {
                offset,
                removed,
                inserted: array.root().as_array().unwrap(),
            }
        }
        Model::Object(members) if how % 2 == 0 && !members.is_empty() => {
            Step::Name(members.remove(first % members.len()).0.as_bytes()).encode(edit);
            Action::Remove
        }
        Model::Object(members) => {
            Step::Name(name.as_bytes()).encode(edit);
            match members.iter_mut().find(|it| it.0 == *name) {
                Some(member) => member.1 = value.clone(),
                None => members.push((name.clone(), value.clone())),
            }
            Action::Set(document.root())
        }
        Model::String(text) if how % 4 != 0 => {
            text.push_str(name);
            Action::Append {
                offset: text.len() - name.len(),
                suffix: name.as_bytes(),
            }
        }
        _ => {
            *model = value.clone();
            Action::Set(document.root())
        }
    };
    Operation {
        location: Location(&[]),
        action,
    }
    .encode(edit);
}

/// Checks that every child is found by its name or index, and is counted.
fn check_lookups(node: Node<'_>) {
    let children = match node {
        Node::Array(array) => Vec::from_iter(
            array
                .iter()
                .enumerate()
                .map(|(index, it)| (array.get(index), it)),
        ),
        Node::Object(object) => {
            Vec::from_iter(object.iter().map(|(name, it)| (object.get(name), it)))
        }
        _ => return,
    };
    let length = node
        .as_array()
        .map_or_else(|| node.as_object().unwrap().len(), |it| it.len());
    assert_eq!(children.len(), length);
    for (found, child) in children {
        assert_eq!(found.map(Node::to_json), Some(child.to_json()));
        check_lookups(child);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 500, ..ProptestConfig::with_cases(quick_or_full(32, 256)) })]

    #[test]
    fn fuzz_edits_against_a_model(
        mut model in models(),
        edits in prop::collection::vec(prop::collection::vec(choices(), 1..8), 1..8),
    ) {
        let mut document = model.document();
        for operations in edits {
            let (snapshot, before, mut edit) = (document.clone(), model.text(), Vec::new());
            operations.iter().for_each(|it| operate(&mut model, it, &mut edit));
            document.apply(&edit).unwrap();
            prop_assert_eq!(text_of(&document), model.text());
            prop_assert_eq!(text_of(&snapshot), before);
            let encoding = (&document as &dyn Value).encoded();
            prop_assert!(encoding.len() <= document.encoded_bytes_max());
            prop_assert_eq!(encoding, crate::parse::parse(&model.text()).unwrap());
            let events = JsonType.describe(Change::Edit(&edit)).unwrap();
            prop_assert_eq!(events.len(), operations.len());
            for event in events {
                prop_assert!(Path::parse(str::from_utf8(&event.element.unwrap()).unwrap()).unwrap().is_singular());
            }
        }
        check_lookups(document.root());
        // Replicas whose trees differ must still agree on whether a document is within an index's budget.
        let path = Path::parse("$..['a',1,1::2,?@==$[0]||@<'b']").unwrap();
        let [edited, parsed] = [document, model.document()].map(|it| {
            let budget = crate::Budget::full();
            path.select_within(it.root(), &budget).map(|_| budget.text_bytes_left())
        });
        prop_assert_eq!(edited, parsed);
    }

    #[test]
    fn fuzz_damaged_edits(
        mut model in models(),
        operations in prop::collection::vec(choices(), 1..3),
        damage in damage(prop_oneof![0..8u8, any::<u8>()].boxed()),
    ) {
        let (mut document, mut edit) = (model.document(), Vec::new());
        operations.iter().for_each(|it| operate(&mut model, it, &mut edit));
        let edit = damaged(edit, &damage);
        if document.apply(&edit).is_ok() {
            prop_assert!(document.commands_for(&edit).is_some());
            prop_assert!(Document::decode(&(&document as &dyn Value).encoded()).is_ok());
        }
    }
}

#[test]
fn an_index_outlives_its_serial_numbers() {
    let mut document = Document::parse(b"{}").unwrap();
    for number in 0..2500 {
        let mut edit = Vec::new();
        for (number, action) in [
            (number, Action::Set(Node::Null)),
            (number - 30, Action::Remove),
        ] {
            if number >= 0 {
                Step::Name(format!("name {number}").as_bytes()).encode(&mut edit);
                Operation {
                    location: Location(&[]),
                    action,
                }
                .encode(&mut edit);
            }
        }
        document.apply(&edit).unwrap();
    }
    assert_eq!(document.root().as_object().unwrap().len(), 30);
    check_lookups(document.root());
}
