//! Measures the reads and writes per second of one task, for `coterie-bench --case embedded`.

use std::collections::HashMap;
use std::sync::RwLock;
use std::time::Instant;

use coterie::{Commands, Database, Node};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const USAGE: &str = "usage: embedded_speed hashmap|durable|ephemeral KEYS SECONDS DIRECTORY";

enum Store {
    Map(RwLock<HashMap<Vec<u8>, Vec<u8>>>),
    Coterie(Database),
}

/// Returns the 16-byte key and the 64-byte value of a number.
fn entry(number: u64) -> ([u8; 16], [u8; 64]) {
    // Without braces, which would be a hash tag.
    let key = std::array::from_fn(|digit| b'a' + ((number >> (4 * digit)) & 15) as u8);
    let mut value = [b'v'; 64];
    value[..16].copy_from_slice(&key);
    (key, value)
}

impl Store {
    async fn write(&self, number: u64) -> Result<()> {
        let (key, value) = entry(number);
        match self {
            Store::Map(map) => drop(
                map.write()
                    .expect("no panic")
                    .insert(key.into(), value.into()),
            ),
            Store::Coterie(database) => database.set(key, value).await?,
        }
        Ok(())
    }

    async fn read(&self, number: u64) -> Result<()> {
        let (key, value) = entry(number);
        let found = match self {
            Store::Map(map) => map.read().expect("no panic").get(&key[..]).cloned(),
            Store::Coterie(database) => database.get(key).await?,
        };
        if found.as_deref() != Some(&value[..]) {
            return Err(format!("key {number} has the value {found:?}").into());
        }
        Ok(())
    }
}

async fn per_second(
    keys: u64,
    seconds: f64,
    operation: impl AsyncFn(u64) -> Result<()>,
) -> Result<f64> {
    const STEP: u32 = 1000;
    let mut random = SmallRng::seed_from_u64(0);
    let (start, mut done) = (Instant::now(), 0.0);
    while done == 0.0 || start.elapsed().as_secs_f64() < seconds {
        for _ in 0..STEP {
            operation(random.random_range(0..keys)).await?;
        }
        done += f64::from(STEP);
        // The node's background tasks share this thread, and count towards its cost.
        tokio::task::yield_now().await;
    }
    Ok(done / start.elapsed().as_secs_f64())
}

async fn measure(store: Store, keys: u64, seconds: f64) -> Result<()> {
    for number in 0..keys {
        store.write(number).await?;
    }
    let reads = per_second(keys, seconds, async |number| store.read(number).await).await?;
    let writes = per_second(keys, seconds, async |number| store.write(number).await).await?;
    println!("{reads:.0} reads/s, {writes:.0} writes/s");
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [store, keys, seconds, directory] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let (keys, seconds) = (
        keys.parse::<std::num::NonZeroU64>()?.get(),
        seconds.parse()?,
    );
    let builder = match store.as_str() {
        "hashmap" => return measure(Store::Map(RwLock::default()), keys, seconds).await,
        "durable" => Node::builder().directory(directory),
        "ephemeral" => Node::builder().ephemeral(),
        _ => return Err(USAGE.into()),
    };
    let node = builder.listen(false).start()?;
    measure(Store::Coterie(node.database(0)), keys, seconds).await?;
    Ok(node.stop().await?)
}
