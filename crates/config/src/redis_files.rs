//! Finds the data files of redis-server by its settings, and warns of those that are not loaded or not updated.

use std::path::{Path, PathBuf};

use crate::Config;
use crate::loading::absolute;

/// Settings of redis-server that matter only for loading and writing its files.
pub const SETTINGS: [&str; 5] = [
    "save",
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

pub(crate) fn is_appendonly(config: &Config) -> bool {
    setting(config, "appendonly") == "yes"
}

/// Returns whether the settings say that redis-server writes neither file by itself. Its default has save points.
pub(crate) fn are_turned_off(config: &Config) -> bool {
    config.inert.is_given("save") && save_points(config).is_empty() && !is_appendonly(config)
}

/// Returns whether there is a data file of redis-server, be it one that a start would not load.
pub(crate) fn exist(config: &Config) -> bool {
    let mut directories = [&*config.dir].into_iter().chain(working_directory(config));
    stale_log(config).is_some()
        || directories.any(|it| it.join(setting(config, "dbfilename")).is_file())
}

/// Returns the pairs of seconds and changes after which the RDB file is written.
pub fn save_points(config: &Config) -> Vec<(u64, u64)> {
    // This is asked every second, so it skips the search of all settings.
    let text = config.inert.get("save").unwrap_or_default();
    let mut numbers = text.split(' ').filter_map(|it| it.parse().ok());
    std::iter::from_fn(|| numbers.next().zip(numbers.next())).collect()
}

/// Returns the RDB file that `SAVE` writes; `None` if `dbfilename` is empty.
pub fn snapshot_path(config: &Config) -> Option<PathBuf> {
    let name = setting(config, "dbfilename");
    (!name.is_empty()).then(|| config.snapshot_directory().join(name))
}

/// Returns the RDB file that redis-server would write with these settings, if it exists and `SAVE` writes another.
pub fn stale_snapshot(config: &Config) -> Option<PathBuf> {
    let path = working_directory(config)?.join(setting(config, "dbfilename"));
    (path.is_file() && path.is_relative()).then(|| absolute(&path))
}

/// Returns the append-only file of redis-server, or its manifest, if there is one. Nothing updates it.
pub fn stale_log(config: &Config) -> Option<PathBuf> {
    let mut directories = [&*config.dir].into_iter().chain(working_directory(config));
    directories.find_map(|it| log_in(it, config).map(|path| absolute(&path)))
}

/// Returns the default directory of redis-server, unless `dir` is set.
fn working_directory(config: &Config) -> Option<&'static Path> {
    (config.dir == Config::default().dir).then_some(Path::new(""))
}

/// An empty file counts, too: it may be all that is left of a copy.
fn log_in(directory: &Path, config: &Config) -> Option<PathBuf> {
    let name = setting(config, "appendfilename");
    let manifest = Path::new(&setting(config, "appenddirname")).join(format!("{name}.manifest"));
    let paths = [directory.join(manifest), directory.join(name)];
    paths.into_iter().find(|path| path.is_file())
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
    let mut directories = [&*config.dir].into_iter().chain(working_directory(config));
    directories.find_map(|directory| {
        let mut log = log_in(directory, config);
        if let Some(path) = log.take_if(|_| !is_appendonly(config)) {
            tracing::warn!("{} is ignored because 'appendonly' is no", path.display());
        }
        let snapshot =
            Some(directory.join(setting(config, "dbfilename"))).filter(|it| it.is_file());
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

/// Warns of an RDB file that a backup script may go on copying. Unlike redis-server, a node has no default save points.
pub fn warn_of_stale_snapshot(config: &Config) {
    if let Some(path) = snapshot_path(config).filter(|it| it.is_file())
        && !config.inert.is_given("save")
    {
        tracing::warn!(
            "{} is updated only by SAVE and BGSAVE, because 'save' is not set",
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
        let Ok(crate::Loaded::Run(config)) = Config::load(arguments, []) else {
            panic!("settings");
        };
        assert_eq!(
            unread(&config),
            [data.join("appendonlydir"), working.join("old.rdb")]
        );
    }
}
