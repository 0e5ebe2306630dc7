//! `coterie-ctl region`: sets up a standby cluster, and changes which side is the primary.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;

use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::cluster::info::Info;
use crate::cluster::progress::Progress;
use crate::cluster::table::Table;
use crate::cluster::topology::{field, integer, text};
use crate::output::{FAILING, IMPAIRED, Question, write_json};

/// Time limit for a command, and for a link that is down during the first copy.
const PATIENCE: Duration = Duration::from_secs(60);
/// Interval at which the progress of a copy is polled.
const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Subcommand)]
pub enum Command {
    /// Makes an empty cluster or a former primary the standby of PRIMARY, and waits for its copy
    Follow(Follow),
    /// Shows the role of a cluster and the lag of the standby
    ///
    /// Exit codes:
    ///   0  the link is healthy, or there is none
    ///   1  the node at the address could not be queried
    ///   2  this side is neither primary nor standby, and refuses writes
    ///   3  the link is down, or the copy is incomplete
    #[command(verbatim_doc_comment)]
    Status(Question),
    /// Makes the standby at --address the primary and the primary its standby, without losing a write
    Switchover {
        /// Give up an interrupted switchover instead, so that the primary accepts writes again
        #[arg(long)]
        abort: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Makes the standby at --address the primary after the loss of the other side, and says how much may be missing
    Promote(Target),
    /// Ends the link; the cluster at --address keeps its data and accepts writes
    Unlink {
        /// Do so even if its copy is incomplete, or if the other side may have become the primary
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Args)]
pub struct Follow {
    /// HOST:PORT of any node of the primary, as the standby reaches it
    #[arg(value_parser = host_and_port)]
    primary: (String, String),
    /// User at the primary [default: that of --user]
    #[arg(long, value_name = "NAME")]
    primary_user: Option<String>,
    /// Password at the primary, which is used once and not stored [default: that of --password]
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "COTERIE_CTL_PRIMARY_PASSWORD",
        hide_env_values = true
    )]
    primary_password: Option<String>,
    /// Return once the link exists, without waiting for the copy
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    target: Target,
}

fn host_and_port(address: &str) -> Result<(String, String), &'static str> {
    let address = crate::client::address(address)?;
    let (host, port) = address.rsplit_once(':').ok_or("expected HOST:PORT")?;
    Ok((host.trim_matches(['[', ']']).to_owned(), port.to_owned()))
}

/// The reply to `COTERIE.REGION STATUS`.
#[derive(Serialize)]
struct Status {
    role: String,
    generation: usize,
    peer: Option<String>,
    lag_ms: Option<usize>,
    max_lag_ms: usize,
    partitions: usize,
    copied_partitions: Option<usize>,
    error: Option<String>,
    peer_error: Option<String>,
    missing_ms: Option<usize>,
    unsent_writes: Option<String>,
}

impl Status {
    fn ask(client: &mut Client) -> Result<Status, ClientError> {
        let answer = client.call(&["COTERIE.REGION", "STATUS"])?;
        let word = |name| field(&answer, name).and_then(text);
        let number = |name| usize::try_from(field(&answer, name).and_then(integer)?).ok();
        Ok(Status {
            role: word("role").ok_or_else(|| client.unexpected())?,
            generation: number("generation").unwrap_or(0),
            peer: word("peer"),
            lag_ms: number("lag-ms"),
            max_lag_ms: number("max-lag-ms").unwrap_or(0),
            partitions: number("partitions").unwrap_or(0),
            copied_partitions: number("copied-partitions"),
            error: word("error"),
            peer_error: word("peer-error"),
            missing_ms: number("missing-ms"),
            unsent_writes: word("unsent-writes"),
        })
    }

    fn exit_code(&self) -> ExitCode {
        let is_healthy = self.lag_ms.is_some() && self.error.is_none() && self.peer_error.is_none();
        match self.role.as_str() {
            "none" => ExitCode::SUCCESS,
            "primary" | "standby" if is_healthy => ExitCode::SUCCESS,
            "primary" | "standby" => IMPAIRED.into(),
            _ => FAILING.into(),
        }
    }

    fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        let advice = match self.role.as_str() {
            "none" => return writeln!(output, "This cluster is not linked to another region."),
            "sealed" => {
                Some("run 'region switchover' at the standby, with --abort to keep the roles")
            }
            "fenced" => Some("run 'region follow' here with the address of the new primary"),
            _ => None,
        };
        let copied = self.copied_partitions.filter(|_| self.lag_ms.is_none());
        let rows = [
            ("Role", Some(self.role.clone())),
            ("Generation", Some(self.generation.to_string())),
            ("Other side", self.peer.clone()),
            (
                "Lag",
                Some(
                    self.lag_ms
                        .map_or("unknown".into(), |it| format!("{it} ms")),
                ),
            ),
            (
                "Copied",
                copied.map(|it| format!("{it} of {} partitions", self.partitions)),
            ),
            ("Error", self.error.clone()),
            ("Error there", self.peer_error.clone()),
            ("Promotion", self.missing_ms.map(missing)),
            ("Unsent writes", self.unsent_writes.clone()),
            ("Next step", advice.map(str::to_owned)),
        ];
        let mut table = Table::default();
        for (name, value) in rows {
            if let Some(value) = value {
                table.row([format!("{name}:"), value]);
            }
        }
        table.write(output)
    }
}

fn missing(milliseconds: usize) -> String {
    let seconds = milliseconds.div_ceil(100) as f64 / 10.0;
    format!(
        "Writes that the old primary accepted in the last {seconds:.1} s before the promotion, or after it, may be missing."
    )
}

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
        Command::Follow(arguments) => follow(&arguments, output)?,
        Command::Status(question) => {
            let status = Status::ask(&mut Client::connect(&question.target)?)?;
            match question.json {
                true => write_json(output, &json!(status))?,
                false => status.write(output)?,
            }
            return Ok(status.exit_code());
        }
        Command::Switchover {
            abort: true,
            target,
        } => {
            send(&target, &["ABORT"])?;
            writeln!(
                output,
                "{} remains the standby. The primary accepts writes once it has learned that.",
                target.address
            )?;
        }
        Command::Switchover { target, .. } => drop(make_primary(&target, "SWITCHOVER", output)?),
        Command::Promote(target) => {
            if let Some(milliseconds) = make_primary(&target, "PROMOTE", output)?.missing_ms {
                writeln!(output, "{}", missing(milliseconds))?;
                writeln!(
                    output,
                    "If it returns, 'region follow' saves them to a file and makes it the standby."
                )?;
            }
        }
        Command::Unlink { force, target } => {
            send(&target, &["UNLINK", "FORCE"][..=usize::from(force)])?;
            writeln!(
                output,
                "{} is not linked to another region, and accepts writes.",
                target.address
            )?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn send(target: &Target, words: &[&str]) -> Result<Client, ClientError> {
    let mut client = Client::connect_within(target, PATIENCE)?;
    client.call(&[&["COTERIE.REGION"], words].concat())?;
    Ok(client)
}

fn make_primary(target: &Target, word: &str, output: &mut dyn Write) -> Result<Status, Error> {
    let before = Status::ask(&mut Client::connect_within(target, PATIENCE)?)?;
    let (was_primary, lag_limit) = (
        before.role == "primary",
        Duration::from_millis(before.max_lag_ms as u64),
    );
    if word == "PROMOTE" && !was_primary && !lag_limit.is_zero() {
        eprintln!(
            "Waiting about {lag_limit:?}, until region-max-lag-ms has stopped the old primary."
        );
    }
    let mut client = Client::connect_within(target, PATIENCE + 2 * lag_limit)?;
    client.call(&["COTERIE.REGION", word])?;
    let (status, address) = (Status::ask(&mut client)?, &target.address);
    match was_primary {
        true => writeln!(
            output,
            "{address} is the primary already. To swap the roles, give the address of the standby."
        )?,
        false => writeln!(
            output,
            "{address} is now the primary, in generation {}. Send writes there.",
            status.generation
        )?,
    }
    if word == "PROMOTE" && !was_primary && status.missing_ms.is_none() {
        writeln!(
            output,
            "Any write of the old primary since the last switchover may be missing."
        )?;
    }
    Ok(status)
}

fn follow(arguments: &Follow, output: &mut dyn Write) -> Result<(), Error> {
    let ((host, port), target) = (&arguments.primary, &arguments.target);
    let as_at_primary = Target {
        user: arguments.primary_user.clone().or(target.user.clone()),
        password: arguments
            .primary_password
            .clone()
            .or(target.password.clone()),
        ..target.clone()
    };
    let mut words = vec!["FOLLOW", host, port];
    if let Some(password) = as_at_primary.login_password() {
        words.extend(["AUTH", as_at_primary.user_name(), password]);
    }
    let begin = |target: &Target| {
        let mut client = send(target, &words)?;
        Status::ask(&mut client).map(|_| client)
    };
    // The primary's users replace those of the standby, which may end this session.
    let mut client = match begin(target) {
        Err(error) if as_at_primary.user != target.user => {
            begin(&as_at_primary).map_err(|_| error)?
        }
        begun => begun?,
    };
    writeln!(
        output,
        "{} is the standby of {host}:{port}.",
        target.address
    )?;
    if arguments.no_wait {
        return Ok(());
    }
    output.flush()?;
    let mut progress = Progress::new();
    let status = wait_for_copy(&mut client, &mut progress);
    progress.end();
    let status = status?;
    if let Some(saved) = status.unsent_writes {
        writeln!(output, "{saved}")?;
        // The user may lack the permission for `INFO`, which is no reason to fail now.
        let info = client.call(&["INFO", "replication"]).ok();
        let info = Info::read(&info.as_ref().and_then(text).unwrap_or_default());
        if let whole @ 1.. = info.number("region_resets").min(status.partitions) {
            writeln!(
                output,
                "Copied {whole} of {} partitions whole, after a flush, a swap, missing history or too many changed keys.",
                status.partitions
            )?;
        }
    }
    Ok(writeln!(output, "The copy is complete.")?)
}

fn wait_for_copy(client: &mut Client, progress: &mut Progress) -> Result<Status, ClientError> {
    let (mut was_up, mut shown) = (Instant::now(), BTreeSet::new());
    loop {
        let status = Status::ask(client)?;
        progress.show_steps(status.copied_partitions.unwrap_or(0), status.partitions);
        match &status.error {
            _ if status.role != "standby" => {
                return Err(ClientError::Refused(format!(
                    "the role was changed to '{}' meanwhile",
                    status.role
                )));
            }
            None if status.lag_ms.is_some() => return Ok(status),
            None => was_up = Instant::now(),
            Some(error) if was_up.elapsed() >= PATIENCE => {
                return Err(ClientError::Refused(format!(
                    "the standby keeps trying, but its link is down: {error}"
                )));
            }
            Some(error) if shown.insert(error.clone()) => {
                progress.end();
                eprintln!("The standby keeps trying: {error}");
            }
            Some(_) => {}
        }
        sleep(INTERVAL);
    }
}
