//! Writes and reads of whole JSON documents, and their memory, beside valkey-json.

use std::{iter::repeat_with, rc::Rc, time::Duration};

use super::{
    Side,
    corpus::{Request, request},
    targets::{Target, targets, with_modules},
};
use crate::{
    cases::Settings,
    error::{Error, Result},
    generator::Until,
    proc::resident,
    report::{Metric, compared},
    server::Product,
    workload::{Listed, Rng},
};

pub const METRICS: &[Metric] = &[
    compared("JSON.SET us", 2),
    compared("JSON.GET us", 2),
    compared("RSS bytes", 0),
];
/// The keys share so many different documents.
const DOCUMENTS: usize = 1000;
const DOCUMENT_BYTES: usize = 1000;

pub fn prepare(settings: &Settings) -> Result<Vec<Side>> {
    let mut rng = Rng::new(1);
    let orders = Vec::from_iter(repeat_with(|| order(&mut rng)).take(DOCUMENTS));
    let keys = settings.search.keys();
    let (mut sets, mut gets) = (Vec::new(), Vec::new());
    for (key, order) in (0..keys).zip(orders.iter().cycle()) {
        sets.push(request(
            &format!("JSON.SET order:{key} $ ?"),
            &[order.as_bytes()],
        ));
        gets.push(request(&format!("JSON.GET order:{key}"), &[]));
    }
    let requests = Rc::new((sets, gets));
    let until = Until::Elapsed(Duration::from_secs_f64(settings.seconds / 2.0));
    let (mut sides, mut bytes) = (Vec::new(), 0.0);
    for target in valkey(settings)?
        .into_iter()
        .chain(targets(settings, Product::Coterie)?)
    {
        if !target.is_follower {
            bytes = load(&target, &requests.0)?;
        }
        let read = target.replies(&requests.1[..1])?.concat();
        if read != orders[..1] {
            return Err(Error::WrongReply(format!("{read:?}, not {}", orders[0])));
        }
        let (requests, mut rng) = (requests.clone(), Rng::new(2));
        sides.push(Side::new(target.label, move || {
            let mut cost = |all: &[Request]| {
                target.cost(
                    &mut Listed(repeat_with(|| &all[rng.below(keys) as usize])),
                    until,
                )
            };
            Ok(vec![cost(&requests.0)?, cost(&requests.1)?, bytes])
        }));
    }
    Ok(sides)
}

fn valkey(settings: &Settings) -> Result<Vec<Target>> {
    let Some(module) = &settings.search.valkey_json else {
        return Ok(Vec::new());
    };
    targets(&with_modules(settings, &[module])?, Product::Valkey)
}

/// Returns a node's resident bytes for a document. The first half does not count, because it also fills buffers.
fn load(target: &Target, sets: &[Request]) -> Result<f64> {
    let resident_after = |sets| -> Result<f64> {
        target.load(sets)?;
        let pids = target.group.pids().into_iter();
        Ok(pids.map(|pid| resident(pid).anonymous as f64).sum())
    };
    let (first, second) = sets.split_at(sets.len() / 2);
    let before = resident_after(first)?;
    Ok((resident_after(second)? - before) / second.len() as f64 / target.nodes())
}

/// Returns a shop's order, with nested objects, arrays, strings, integers and prices.
fn order(rng: &mut Rng) -> String {
    let [name, mail, street, city] = [14, 9, 18, 9].map(|it| letters(rng, it));
    let [id, customer, zip] = [1 << 40, 1 << 20, 100_000].map(|it| rng.below(it));
    let mut order = format!(
        r#"{{"id":{id},"paid":true,"coupon":null,"customer":{{"id":{customer},"name":"{name}","email":"{mail}@example.com","#
    );
    order +=
        &format!(r#""address":{{"street":"{street}","city":"{city}","zip":"{zip}"}}}},"items":["#);
    let item = |_| {
        let [sku, title, tag, other] = [8, 20, 6, 6].map(|it| letters(rng, it));
        let [quantity, price] = [10, 500].map(|it| 1 + rng.below(it));
        format!(
            r#"{{"sku":"{sku}","title":"{title}","quantity":{quantity},"price":{price}.99,"tags":["{tag}","{other}"]}}"#
        )
    };
    order += &Vec::from_iter((0..7).map(item)).join(",");
    order += r#"],"note":""#;
    let note = "x".repeat(DOCUMENT_BYTES.saturating_sub(order.len() + 2));
    order + &note + r#""}"#
}

/// Returns about so many random letters.
fn letters(rng: &mut Rng, mean: u64) -> String {
    let length = mean / 2 + rng.below(mean);
    (0..length)
        .map(|_| char::from(b'a' + rng.below(26) as u8))
        .collect()
}
