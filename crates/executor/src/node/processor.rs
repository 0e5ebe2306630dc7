//! Processor time of the process and its threads.

/// Processor times in seconds, with the resolution of a clock tick (usually 10 ms).
#[derive(Clone, Copy, Default)]
pub struct Times {
    /// Outside the kernel.
    pub user: f64,
    /// In the kernel.
    pub system: f64,
    /// Of child processes, outside the kernel.
    pub children_user: f64,
    /// Of child processes, in the kernel.
    pub children_system: f64,
}

impl Times {
    /// Returns the times of all threads together.
    pub fn of_process() -> Times {
        Times::read("/proc/self/stat").unwrap_or_default()
    }

    /// Returns the times of the main thread.
    pub fn of_main_thread() -> Times {
        Times::read(&format!("/proc/self/task/{}/stat", std::process::id())).unwrap_or_default()
    }

    /// Reads fields 14 to 17 of a `stat` file of procfs (proc_pid_stat(5)).
    fn read(path: &str) -> Option<Times> {
        let text = std::fs::read_to_string(path).ok()?;
        // The second field is the command's name in parentheses, which may itself contain spaces and parentheses.
        let (_, rest) = text.rsplit_once(')')?;
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        let mut fields = rest.split_ascii_whitespace().skip(11);
        let mut seconds = || Some(fields.next()?.parse::<i64>().ok()? as f64 / ticks);
        Some(Times {
            user: seconds()?,
            system: seconds()?,
            children_user: seconds()?,
            children_system: seconds()?,
        })
    }
}
