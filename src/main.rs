//! The server binary: arguments, configuration, start, signals.

use std::error::Error;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use coterie::config::{Config, Loaded};
use coterie::{Temporary, restart};
use coterie_config::{logging, service};
use signal_hook::consts::{SIGINT, SIGTERM};
use tokio::signal::unix::{SignalKind, signal};

fn main() -> ExitCode {
    coterie_base::version::set_commit(coterie_commit::COMMIT);
    service::leave_terminal();
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            service::tell_failure(&error);
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), Box<dyn Error>> {
    let (checks, arguments): (Vec<_>, Vec<_>) =
        (std::env::args_os().skip(1)).partition(|it| it == "--check-config");
    let config = match Config::load(arguments, std::env::vars_os())? {
        Loaded::Run(config) => *config,
        Loaded::Print(text) => {
            // The reader may have closed the pipe, as `head` does.
            let _ = std::io::stdout().write_all(text.as_bytes());
            return Ok(());
        }
    };
    if !checks.is_empty() {
        for warning in restart::check_config(config)? {
            eprintln!("warning: {warning}");
        }
        let _ = writeln!(std::io::stdout(), "the configuration is valid");
        return Ok(());
    }
    let stays =
        service::is_supervised(&config) || service::is_detached() || service::is_restarted();
    if config.daemonize && !stays {
        return Ok(service::detach(&config)?);
    }
    let log_control = logging::init(&config)?;
    if cfg!(feature = "jemalloc") && coterie_base::allocator::QUANTUM > 8 {
        tracing::warn!(
            "short keys take up to a fifth more memory in this build; \
             to avoid that, install it with JEMALLOC_SYS_WITH_LG_QUANTUM=3 in the environment"
        );
    }
    let has_log_file = config.logfile.is_some();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime
        .block_on(serve(config, log_control))
        .inspect_err(|error| {
            // Without a log file, the terminal would show the error twice: `main` prints it to
            // standard error.
            if has_log_file {
                tracing::error!("{error}");
            }
        })
}

async fn serve(mut config: Config, log_control: logging::LogControl) -> Result<(), Box<dyn Error>> {
    // Handled from here on, as recovery may take a while: closing the terminal does not stop the
    // server.
    let mut hangup = signal(SignalKind::hangup())?;
    // The first process of a container ignores signals without a handler, and a start may wait long for other nodes.
    let is_starting = Arc::new(AtomicBool::new(std::process::id() == 1));
    if is_starting.load(SeqCst) {
        for number in [SIGTERM, SIGINT] {
            signal_hook::flag::register_conditional_shutdown(
                number,
                128 + number,
                is_starting.clone(),
            )?;
        }
    }
    let _temporary = Temporary::for_server(&mut config)?;
    let prepared = restart::prepare(config)?;
    // Before the first client is served: a signal must not end the process with a write that the log has not synced.
    let node = prepared.node().clone();
    // Freeing the dataset key by key would only delay the exit.
    std::mem::forget(node.clone());
    node.set_log_control(log_control.clone());
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // The task below does not run while the last steps of a stop block this thread, so the handlers note signals too.
    let [was_signalled, has_stopped] = [(); 2].map(|()| Arc::new(AtomicBool::new(false)));
    for number in [SIGTERM, SIGINT] {
        signal_hook::flag::register(number, was_signalled.clone())?;
        signal_hook::flag::register_conditional_default(number, has_stopped.clone())?;
    }
    is_starting.store(false, SeqCst);
    let running = prepared.serve()?;
    let _pid_file = service::tell_ready(&node.config.load());
    let signalled = node.clone();
    tokio::spawn(async move {
        loop {
            let name = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
                _ = hangup.recv() => {
                    log_control.reopen();
                    continue;
                }
            };
            tracing::info!(signal = name, "shutdown requested");
            signalled.stop(false);
        }
    });
    running.until_stopped().await?;
    // From here until the new start handles them, signals end the process at once.
    has_stopped.store(node.wants_restart(), SeqCst);
    if node.wants_restart() && !was_signalled.load(SeqCst) {
        tracing::info!("restarting");
        let Err(error) = restart::start_again(&node);
        return Err(format!("can't restart: {error}").into());
    }
    Ok(())
}
