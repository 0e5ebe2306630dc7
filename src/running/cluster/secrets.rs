//! Reads the cluster secrets from their files, at the start and whenever they change.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_base::text::word;
use coterie_cluster::transport::{Secret, Secrets};
use coterie_config::Config;

use super::ClusterError;
use super::upkeep::Upkeep;

/// Interval at which the files are read.
const READ_EVERY: Duration = Duration::from_millis(500);
/// Largest file that is read again, in bytes.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Returns the secrets that the settings name, at the start: the first may come from a pipe then. Blocks on the disk.
pub fn read(config: &Config) -> Result<Secrets, ClusterError> {
    read_by(config, |path| Ok(Secret::new(word(&fs::read(path)?))))
}

fn read_by(
    config: &Config,
    read_first: fn(&Path) -> io::Result<Secret>,
) -> Result<Secrets, ClusterError> {
    let first = match &config.cluster_secret_file {
        Some(path) => read_first(path).map_err(|source| {
            let path = path.clone();
            ClusterError::Secret { path, source }
        })?,
        None => Secret::new(config.cluster_secret.expose()),
    };
    let second = match &config.cluster_second_secret_file {
        Some(path) => match in_small_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.map_err(|error| ClusterError::SecondSecret(path.clone(), error))?),
        },
        None => None,
    };
    // An empty secret is one that everybody knows.
    let second = second.filter(|second| !second.is_empty() && !first.is_empty());
    Ok(Secrets { first, second })
}

/// Reads a secret from a small regular file. A pipe or a device might never end.
fn in_small_file(path: &Path) -> io::Result<Secret> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        let text = format!("not a regular file of at most {} KiB", FILE_BYTES_MAX >> 10);
        return Err(io::Error::other(text));
    }
    let mut content = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX)
        .read_to_end(&mut content)?;
    Ok(Secret::new(word(&content)))
}

/// Refuses secrets that can't follow those in force.
fn check(secrets: Secrets) -> Result<Secrets, String> {
    if secrets.first.is_empty() {
        Err("'cluster-secret-file' is empty".to_owned())
    } else if secrets.second.as_ref() == Some(&secrets.first) {
        // The files are being swapped, and other nodes still need the secret that is in neither.
        Err("both files have the same secret".to_owned())
    } else {
        Ok(secrets)
    }
}

/// Puts changed secrets in force. A node that started without one listens on loopback only, and stays so.
pub(super) async fn renew(upkeep: Upkeep) {
    let (node, transport) = (&upkeep.cluster.node(), &upkeep.cluster.transport);
    if transport.secrets().first.is_empty() {
        return;
    }
    let mut handled = Ok(Secrets::clone(&transport.secrets()));
    let mut previous = handled.clone();
    loop {
        tokio::time::sleep(READ_EVERY).await;
        let config = node.config.load_full();
        let found = offload(move || read_by(&config, in_small_file)).await;
        let found = found.map_err(|error| error.to_string()).and_then(check);
        // A file may be half written unless two readings agree.
        if found == previous && found != handled {
            match &found {
                Ok(secrets) => {
                    transport.set_secrets(secrets.clone());
                    let accepted = 1 + usize::from(secrets.second.is_some());
                    tracing::info!("the cluster secrets were reloaded: {accepted} in use");
                }
                Err(error) => tracing::warn!(
                    "the cluster secrets could not be reloaded and are unchanged: {error}"
                ),
            }
            handled = found.clone();
        }
        previous = found;
    }
}
