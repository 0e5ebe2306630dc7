//! The settings of an ephemeral server, in which a temporary directory takes the place of `dir`.

use std::borrow::Cow;
use std::mem;
use std::path::{Path, PathBuf};

use coterie_disk::wal;

use crate::redis_files;
use crate::table::Config;

/// The values that an ephemeral server's sources have given.
#[derive(Clone, Debug)]
pub(crate) struct Replaced {
    dir: PathBuf,
    ephemeral: bool,
}

/// Returns whether this program was started under the name `redis-server`, as through a link.
pub(crate) fn has_redis_name() -> bool {
    let program = std::env::args_os().next().unwrap_or_default();
    Path::new(&program).ends_with("redis-server")
}

impl Config {
    /// Returns whether the server stands in for a redis-server that would persist nothing, and neither a cluster nor an
    /// earlier run relies on its directory. Blocks on the disk.
    #[doc(hidden)]
    pub fn implies_ephemeral(&self) -> bool {
        has_redis_name()
            && redis_files::are_turned_off(self)
            && self.stated("ephemeral").is_none()
            && self.stated("durability").is_none_or(|it| it != "always")
            && !self.has_cluster_settings()
            && wal::is_unused(&self.dir)
            && !redis_files::exist(self)
    }

    /// Returns whether a setting says that the node is, or will be, a member of a cluster.
    fn has_cluster_settings(&self) -> bool {
        !self.join.is_empty()
            || self.cluster_size != 0
            || self.cluster_enabled
            || self.cluster_port != 0
            || !self.cluster_secret.is_empty()
            || self.cluster_secret_file.is_some()
    }

    /// Makes these the settings of an ephemeral server with this data directory.
    #[doc(hidden)]
    pub fn make_ephemeral(&mut self, temporary: PathBuf) {
        self.origin.replaced = Some(Replaced {
            dir: mem::replace(&mut self.dir, temporary),
            ephemeral: mem::replace(&mut self.ephemeral, true),
        });
    }

    /// Returns whether no other node may join this one. A server for tests then needs no second port, and no cluster comes to
    /// rely on it by accident.
    #[doc(hidden)]
    pub fn stays_alone(&self) -> bool {
        self.origin.replaced.is_some() && !self.has_cluster_settings()
    }

    /// Returns the settings without the changes of [`make_ephemeral`](Self::make_ephemeral).
    pub(crate) fn as_configured(&self) -> Cow<'_, Config> {
        let mut config = Cow::Borrowed(self);
        if let Some(Replaced { dir, ephemeral }) = &self.origin.replaced {
            config.to_mut().dir.clone_from(dir);
            config.to_mut().ephemeral = *ephemeral;
        }
        config
    }

    /// Returns the directory of the RDB file. If only Redis' settings have made the server ephemeral, `SAVE` must still keep
    /// the data, so that is where Redis would write it.
    #[doc(hidden)]
    pub fn snapshot_directory(&self) -> PathBuf {
        match &self.origin.replaced {
            Some(it) if !it.ephemeral && self.stated("dir").is_none() => ".".into(),
            Some(it) if !it.ephemeral => it.dir.clone(),
            _ => self.dir.clone(),
        }
    }
}
