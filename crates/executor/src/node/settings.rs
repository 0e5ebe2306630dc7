//! Changes the settings of a running node, and writes them to its file.

use std::sync::{Arc, OnceLock};

use coterie_base::lock::{Mutex, place};
use coterie_config::acl::User;
use coterie_config::logging::LogControl;
use coterie_config::{Config, RewriteError};
use coterie_engine::tiering::TierSettings;

use super::{Node, uses_counted};

#[derive(Default)]
struct State {
    /// Serializes changes of settings, so that none is lost.
    change: Mutex<(), { place::SETTINGS }>,
    /// Serializes writes of the configuration file.
    rewrite: Mutex<(), { place::SETTINGS }>,
    log_control: OnceLock<LogControl>,
}

impl Node {
    /// Sets the control by which `CONFIG SET loglevel` changes the log level.
    pub fn set_log_control(&self, control: LogControl) {
        // A second call could only pass the same control.
        let _ = self.extensions.get::<State>().log_control.set(control);
    }

    /// Changes settings. Concurrent changes are applied one after the other, so that none is lost.
    pub fn change_config<E>(
        &self,
        change: impl FnOnce(&Config) -> Result<Config, E>,
    ) -> Result<(), E> {
        let _changing = self.extensions.get::<State>().change.lock();
        self.set_config(change(&self.config.load())?);
        Ok(())
    }

    /// Writes the current settings to the file that they were loaded from. Blocks on the disk.
    pub fn rewrite_config(&self) -> Result<(), RewriteError> {
        // Under the lock, the last writer writes the newest settings.
        let _rewriting = self.extensions.get::<State>().rewrite.lock();
        self.config_to_write()?.rewrite()
    }

    /// Returns the current settings, with the users unless those have a file of their own.
    pub fn config_to_write(&self) -> Result<Config, RewriteError> {
        let mut config = Config::clone(&self.config.load());
        if config.aclfile.is_none() {
            let password = config.requirepass.expose().as_bytes();
            let lines = self.acl.lines_beside(password);
            [config.user, config.role] = lines.map_err(|_| RewriteError::Structure("user"))?;
            let mut plain = User::everyone(self.acl.known());
            plain.set_password(password);
            let is_configured = (self.configured.lock().as_ref())
                .is_some_and(|it| it.config.requirepass == config.requirepass);
            // The line would override a later edit of `requirepass`.
            if is_configured && *self.acl.default_account().user() == plain {
                config.user.retain(|line| !line.starts_with("default "));
            }
        }
        Ok(config)
    }

    /// Replaces the `change-log-size` of the last run with the present one.
    pub fn settle_change_log(&self) {
        let _changing = self.extensions.get::<State>().change.lock();
        self.engine
            .set_change_log_size(self.config.load().change_log_size);
    }

    /// Applies new settings.
    fn set_config(&self, config: Config) {
        if let Some(control) = self.extensions.get::<State>().log_control.get() {
            control.set_level(config.loglevel);
        }
        match self.replication() {
            Some(replication) => replication.configure(&config),
            None => (self.engine.log())
                .set_durability(coterie_config::log_durability(config.durability)),
        }
        config.redis_version.show_to_scripts();
        self.engine.log().keep_room_for_deletes(config.disk_tier);
        self.engine.log().allow_direct_io(config.direct_io);
        if config.change_log_size != self.config.load().change_log_size {
            self.engine.set_change_log_size(config.change_log_size);
        }
        self.engine.count_uses(uses_counted(&config));
        self.region.set_max_lag(config.region_max_lag_ms.into());
        let others = self.fixed_overhead(&config);
        self.set_overhead(others + self.index_share(&config, others));
        // In a cluster, the new password comes with the agreed default user.
        if config.requirepass != self.config.load().requirepass && !self.agreed.is_begun() {
            let password = config.requirepass.expose().as_bytes();
            self.acl.set_default_password(password);
        }
        // In this order, no key is evicted because of a limit that is meant for the tier.
        let (tiering, settings) = (self.engine.tiering(), TierSettings::of(&config));
        if settings.is_on {
            tiering.configure(settings);
        }
        self.config.store(Arc::new(config));
        self.resize_working_memory();
        tiering.configure(settings);
        self.refresh_watch();
        self.note_metadata();
    }
}
