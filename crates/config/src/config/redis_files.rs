//! Finds the data files of redis-server by its settings, and warns of those that are not loaded.

use std::path::{Path, PathBuf};

use crate::config::Config;

/// Settings of redis-server that matter only for loading its files.
pub const SETTINGS: [&str; 4] = [
    "dbfilename",
    "appendfilename",
    "appenddirname",
    "aof-load-truncated",
];

fn setting(config: &Config, name: &str) -> String {
    let found = config.get(name.as_bytes()).pop();
    found.map(|(_, value)| value).unwrap_or_default()
}

/// Returns whether an append-only file may end within a command.
pub fn loads_truncated(config: &Config) -> bool {
    setting(config, "aof-load-truncated") == "yes"
}

/// Returns whether `appendonly` was set. Its default is `yes` only here, and tells nothing about redis-server.
pub fn is_appendonly_given(config: &Config) -> bool {
    config.inert.is_given("appendonly")
}

/// The data files of redis-server in one directory.
pub struct Found {
    /// The append-only file, or its manifest.
    pub log: Option<PathBuf>,
    /// The RDB file.
    pub snapshot: Option<PathBuf>,
}

/// Returns the files of the first directory that has one to load. An append-only file is left out, with a warning, if
/// `appendonly` is off.
pub fn find(config: &Config) -> Option<Found> {
    let name = setting(config, "appendfilename");
    let manifest = Path::new(&setting(config, "appenddirname")).join(format!("{name}.manifest"));
    // The default directory of redis-server is the working directory.
    let working = (config.dir == Config::default().dir).then_some(Path::new(""));
    let mut directories = [&*config.dir].into_iter().chain(working);
    directories.find_map(|directory| {
        // An empty file counts, too: it may be all that is left of a copy.
        let file = |name: &Path| Some(directory.join(name)).filter(|path| path.is_file());
        let mut log = file(&manifest).or_else(|| file(Path::new(&name)));
        if let Some(path) = log.take_if(|_| setting(config, "appendonly") != "yes") {
            tracing::warn!("{} is ignored because 'appendonly' is no", path.display());
        }
        let snapshot = file(Path::new(&setting(config, "dbfilename")));
        (log.is_some() || snapshot.is_some()).then_some(Found { log, snapshot })
    })
}

/// Logs a warning for each data file of Redis in the data directory and in the working directory. For a node without
/// keys.
pub fn warn_of_unread(config: &Config) {
    for path in unread(config, PathBuf::new()) {
        let path = std::path::absolute(&path).unwrap_or(path);
        let path = path.display();
        tracing::warn!(
            "{path} contains Redis data, and this node has no keys. Such files are loaded only at the first start \
             with a new data directory; 'coterie-ctl import' loads them into a running node"
        );
    }
}

/// Warns of Redis' RDB file in the data directory, which a backup script may go on copying after `BGSAVE`.
#[doc(hidden)]
pub fn warn_of_stale_snapshot(config: &Config) {
    let path = config.dir.join(setting(config, "dbfilename"));
    if path.is_file() {
        tracing::warn!(
            "{} is not updated by 'save', SAVE or BGSAVE, so a copy of it is no backup. Move it away, and use \
             'coterie-ctl backup' or 'coterie-ctl export'",
            path.display()
        );
    }
}

/// Returns the files in both directories that have the names from the settings and are not empty.
fn unread(config: &Config, working: PathBuf) -> Vec<PathBuf> {
    let name = |setting: &[u8]| config.get(setting).pop().map(|(_, name)| name);
    let settings: [&[u8]; 3] = [b"dbfilename", b"appendfilename", b"appenddirname"];
    let mut names: Vec<String> = settings.into_iter().filter_map(name).collect();
    names.retain(|name| !name.is_empty());
    let mut found = Vec::new();
    for directory in [&config.dir, &working] {
        let paths = names.iter().map(|name| directory.join(name));
        found.extend(paths.filter(|path| has_content(path)));
    }
    found.sort();
    found.dedup_by_key(|path| path.canonicalize().ok());
    found
}

fn has_content(path: &Path) -> bool {
    match std::fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => {
            std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some())
        }
        Ok(metadata) => metadata.len() > 0,
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_redis_are_found_by_the_names_they_are_given() {
        let directory = tempfile::tempdir().unwrap();
        let [data, working] = ["data", "working"].map(|name| directory.path().join(name));
        std::fs::create_dir_all(data.join("appendonlydir")).unwrap();
        std::fs::create_dir(&working).unwrap();
        let config = Config {
            dir: data.clone(),
            ..Config::default()
        };
        let unread = |config: &Config| super::unread(config, working.clone());
        std::fs::write(data.join("dump.rdb"), "").unwrap();
        assert_eq!(unread(&config), Vec::<PathBuf>::new(), "they are empty");

        std::fs::write(data.join("dump.rdb"), "REDIS").unwrap();
        std::fs::write(data.join("appendonlydir/appendonly.aof.manifest"), "x").unwrap();
        std::fs::write(working.join("old.rdb"), "REDIS").unwrap();
        let expected = [data.join("appendonlydir"), data.join("dump.rdb")];
        assert_eq!(unread(&config), expected);

        let arguments = ["--dbfilename", "old.rdb", "--dir"]
            .map(Into::into)
            .to_vec();
        let arguments = arguments.into_iter().chain([data.clone().into_os_string()]);
        let Ok(crate::config::Loaded::Run(config)) = Config::load(arguments, []) else {
            panic!("settings");
        };
        assert_eq!(
            unread(&config),
            [data.join("appendonlydir"), working.join("old.rdb")]
        );
    }
}
