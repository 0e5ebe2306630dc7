//! `coterie-ctl export`: writes all keys and libraries to an RDB file, which a node sends as it would to a replica.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use coterie_commands::report::human_bytes;
use coterie_engine::backup::SNAPSHOT_FAILED;
use coterie_feeds::redis_replication::outbound::indexes::{portable, warnings};
use coterie_protocol::remote::Reply;
use coterie_rdb::export::{
    Tally as ExportTally, has_ambiguous_streams, has_arrays, has_stripped_streams, read_tally,
    strictest_requirement,
};
use coterie_rdb::file::{FileError, ModuleFilter};
use coterie_rdb::requirement::Requirement;

use crate::backup::indexes;
use crate::client::{Client, ClientError, Target};
use crate::output::exit_code;

/// Time limit for each read. A node may take long over a large key.
const PATIENCE: Duration = Duration::from_secs(60);
/// Time for which a cluster is asked again that lacks a leader, and the interval.
const LED_WITHIN: Duration = Duration::from_secs(15);
const ASKED_EVERY: Duration = Duration::from_millis(250);
/// Interval at which the size so far is shown.
const SHOWN_EVERY: Duration = Duration::from_secs(2);
/// Number of the last bytes that are kept to find the mark and the tally in, or the reason of a failure.
const END_BYTES: usize = 1024;

#[derive(Args)]
pub struct Arguments {
    /// The file to write; an existing file is replaced once the export is complete
    file: PathBuf,
    /// The server version that will load the file; by default the oldest Redis that has room for all data
    #[arg(long = "for", value_name = "SERVER")]
    reader: Option<Reader>,
    /// Skip the keys of module types, such as JSON, so that a server without the modules can load the file; also arrays, except with --for 8, 8.8 or 8.12
    #[arg(long)]
    skip: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Copy, ValueEnum)]
enum Reader {
    /// Redis from 7.0 on, and Valkey; fields of hashes lose their expiry
    #[value(name = "7", alias = "7.0", alias = "7.2")]
    Redis7,
    /// Redis 7.4 to 8.6
    #[value(name = "7.4")]
    Redis74,
    /// Redis 8.0 to 8.6; allows vector sets
    #[value(name = "8.0", alias = "8.2", alias = "8.4")]
    Redis80,
    /// Redis 8.6; also allows time series with NaN, and keeps the idempotency records of streams
    #[value(name = "8.6")]
    Redis86,
    /// Redis 8.8 and 8.10; also allows arrays, and keeps all state of streams
    #[value(name = "8.8", alias = "8.10")]
    Redis88,
    /// Redis 8.12 and later; also keeps the expiry of set members
    #[value(name = "8.12")]
    Redis812,
    /// Redis 8.8, and from 7.4 on unless the export warns of a stream or a key
    #[value(name = "8")]
    Redis8,
    /// Valkey 9.0; differs from valkey9 only if the export warns of a stream
    #[value(name = "valkey9.0")]
    Valkey90,
    /// Valkey 9.1, and 9.0 unless the export warns of a stream
    #[value(name = "valkey9")]
    Valkey9,
}

impl Reader {
    /// Returns the version of Redis whose module values it loads.
    fn version(self) -> (u8, u8) {
        match self {
            Reader::Redis7 | Reader::Valkey90 | Reader::Valkey9 => (7, 0),
            Reader::Redis74 => (7, 4),
            Reader::Redis80 => (8, 0),
            Reader::Redis86 => (8, 6),
            Reader::Redis8 | Reader::Redis88 => (8, 8),
            Reader::Redis812 => (8, 12),
        }
    }

    /// Warns of a file with a stream that has no encoding for all servers.
    fn warn_of_streams(self) {
        let (others, option) = match self {
            Reader::Redis7 => ("Redis 8.8 and Valkey 9.1", "8 or --for valkey9"),
            Reader::Redis74 | Reader::Redis80 | Reader::Redis86 => ("Redis 8.8", "8"),
            Reader::Redis8 | Reader::Redis88 | Reader::Redis812 => ("Redis before 8.8", "7.4"),
            Reader::Valkey90 => ("Valkey 9.1", "valkey9"),
            Reader::Valkey9 => ("Valkey 9.0", "valkey9.0"),
        };
        eprintln!(
            "A stream has a field or value of a length whose encoding depends on the server's version. \
             {others} would abort on reading it from this file: export with --for {option} in that case."
        );
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(
        "the transfer was interrupted after {0} bytes ({1}); nothing was written. The node's log says why; run the \
         export again"
    )]
    BrokenOff(u64, io::Error),
    #[error("the transfer was interrupted by the node, and nothing was written: {0}")]
    Failed(String),
    #[error(
        "a stream has a field or value of a length whose encoding depends on the server's version, and a server \
         aborts on the wrong one; nothing was written. Name the server: --for 8 (Redis 8.8), --for 7.4 (Redis 7.4 \
         to 8.6), --for valkey9 (Valkey 9.1), --for valkey9.0, or --for 7 (earlier versions)"
    )]
    AmbiguousStream,
    #[error(
        "there are arrays, which need Redis 8.8; nothing was written. Use --for 8.8, or leave them out with --skip"
    )]
    Arrays,
    #[error(
        "{0}; nothing was written. Change the key, name another server with --for, or leave out all keys of module types with --skip"
    )]
    Unloadable(Requirement),
    #[error(
        "{0}, so the Redis in replica-version would exit on this file; nothing was written. Change the key, or name another server, as with --for 8.8"
    )]
    AboveReplicaVersion(Requirement),
    #[error("--skip can't read the snapshot, and nothing was written: {0}")]
    Unreadable(#[from] FileError),
}

pub fn run(arguments: &Arguments, output: &mut impl Write) -> Result<ExitCode, crate::Error> {
    let mut partial = arguments.file.clone().into_os_string();
    partial.push(format!(".{}.partial", std::process::id()));
    let written = write(arguments, Path::new(&partial));
    if written.is_err() {
        // It may not exist, and the first error matters more.
        let _ = fs::remove_file(&partial);
    }
    let (bytes, tally, skipped) = written?;
    let (keys, file) = (tally.keys.saturating_sub(skipped), arguments.file.display());
    writeln!(
        output,
        "Wrote {keys} keys to {file} ({}).",
        human_bytes(bytes)
    )?;
    if arguments.skip {
        writeln!(output, "Skipped {skipped} keys of module types.")?;
    }
    if let Some(path) = write_indexes(arguments)? {
        let path = path.display();
        writeln!(
            output,
            "Wrote the definitions of the indexes to {path}. After loading the keys into Redis or Valkey, run: redis-cli --pipe < {path}"
        )?;
    }
    if tally.dropped_expiries > 0 {
        writeln!(
            output,
            "{} set members or hash fields were written without their expiry. --for 8.12 keeps both, and --for 8 and --for valkey9 that of fields.",
            tally.dropped_expiries
        )?;
    }
    if tally.unheard > 0 {
        eprintln!(
            "A replica of {} partitions is unreachable. Eventually consistent databases lack any writes that only it has.",
            tally.unheard
        );
    }
    let drops_unasked = tally.dropped_expiries > 0 && arguments.reader.is_none();
    Ok(exit_code(tally.unheard == 0 && !drops_unasked))
}

/// Writes the commands that create the indexes to a second file, if there are any and the user may ask for them.
fn write_indexes(arguments: &Arguments) -> Result<Option<PathBuf>, ExportError> {
    let mut client = Client::connect(&arguments.target)?;
    let mut metadata = match indexes::ask(&mut client) {
        Err(ClientError::Refused(error)) => {
            eprintln!(
                "Any indexes were left out, since COTERIE.BACKUP INDEXES was refused: {error}"
            );
            return Ok(None);
        }
        bytes => indexes::decode(&bytes?).ok_or_else(|| client.unexpected())?,
    };
    for warning in warnings(&Default::default(), &metadata.catalog) {
        eprintln!("{warning}");
    }
    metadata.catalog = portable(&metadata.catalog).into();
    metadata.drop_unused_synonyms();
    if !metadata.has_any(None) {
        return Ok(None);
    }
    let path = arguments.file.with_added_extension("indexes");
    match fs::write(&path, indexes::as_commands(&metadata)) {
        Ok(()) => Ok(Some(path)),
        Err(source) => Err(ExportError::File { path, source }),
    }
}

/// Writes the file under another name, and renames it. Returns its size, its tally and the number of skipped keys.
fn write(arguments: &Arguments, partial: &Path) -> Result<(u64, ExportTally, u64), ExportError> {
    let failed = |source| ExportError::File {
        path: arguments.file.clone(),
        source,
    };
    let mut file = File::create(partial).map_err(failed)?;
    let (mut stream, mark) = ask_until_led(arguments)?;
    let takes_arrays = arguments.reader.is_some_and(|it| it.version() >= (8, 8));
    let mut filter = arguments.skip.then(|| ModuleFilter::new(takes_arrays));
    let (mut length, mut end, mut shown) = (0, Vec::new(), Instant::now());
    while !end.ends_with(&mark) {
        let piece = match stream.fill_buf() {
            Ok([]) => Err(io::ErrorKind::UnexpectedEof.into()),
            read => read,
        };
        let piece = piece.map_err(|error| broken_off(length, &end, error))?;
        let filtered = filter.as_mut().map(|it| it.pass(piece));
        file.write_all(filtered.as_deref().unwrap_or(piece))
            .map_err(failed)?;
        end.extend_from_slice(&piece[piece.len().saturating_sub(END_BYTES)..]);
        end.drain(..end.len().saturating_sub(END_BYTES));
        let read = piece.len();
        stream.consume(read);
        length += read as u64;
        if shown.elapsed() >= SHOWN_EVERY {
            eprintln!("{} so far", human_bytes(length));
            shown = Instant::now();
        }
    }
    let unexpected = || ClientError::Unexpected(arguments.target.address.clone());
    let tally = read_tally(&end).ok_or_else(unexpected)?;
    if has_ambiguous_streams(&end) {
        let reader = arguments.reader.ok_or(ExportError::AmbiguousStream)?;
        reader.warn_of_streams();
    }
    check_values(arguments, &end)?;
    if has_stripped_streams(&end) {
        eprintln!(
            "Streams lack their idempotency records and XCFGSET options (Redis 8.6), or have the entries that XNACK released \
             (Redis 8.8) pending for a consumer without a name. --for 8.8 keeps both."
        );
    }
    let (length, skipped) = match filter {
        Some(filter) => (file.metadata().map_err(failed)?.len(), filter.finish()?),
        None => (length - mark.len() as u64, 0),
    };
    let folder = (partial.parent()).filter(|it| !it.as_os_str().is_empty());
    file.set_len(length)
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(partial, &arguments.file))
        .and_then(|()| File::open(folder.unwrap_or(Path::new(".")))?.sync_all())
        .map_err(failed)?;
    Ok((length, tally, skipped))
}

/// Refuses a file that the named server can't load, and warns of one that earlier servers can't.
fn check_values(arguments: &Arguments, end: &[u8]) -> Result<(), ExportError> {
    match arguments.reader {
        Some(reader) if reader.version() >= (8, 8) => {}
        _ if arguments.skip || !has_arrays(end) => {}
        Some(_) => return Err(ExportError::Arrays),
        None => eprintln!(
            "The file has arrays, so Valkey and Redis before 8.8 refuse it. --skip leaves them out."
        ),
    }
    let is_notable = |it: &Requirement| {
        !it.is_met_by(Reader::Redis7.version()) && (it.is_of_state() || !arguments.skip)
    };
    let Some(requirement) = strictest_requirement(end).filter(is_notable) else {
        return Ok(());
    };
    if arguments
        .reader
        .is_some_and(|it| !requirement.is_met_by(it.version()))
    {
        return Err(ExportError::Unloadable(requirement));
    }
    let configured = match arguments.reader {
        None => replica_version(&arguments.target)?,
        Some(Reader::Redis8) => replica_version(&arguments.target)?.filter(|it| it.0 == 8),
        Some(_) => None,
    };
    if configured.is_some_and(|it| !requirement.is_met_by(it)) {
        return Err(ExportError::AboveReplicaVersion(requirement));
    }
    eprintln!(
        "Not every server can load the file: {requirement}. A Redis that can't load it exits, at every start with this file."
    );
    Ok(())
}

/// Returns `replica-version`, unless it has its default or the user may not read it.
fn replica_version(target: &Target) -> Result<Option<(u8, u8)>, ClientError> {
    let mut client = Client::connect_resp2(target, PATIENCE)?;
    let Reply::Array(words) = client.call_resp2(&[b"CONFIG", b"GET", b"replica-version"])? else {
        return Ok(None);
    };
    let version = match words.last() {
        Some(Reply::BulkString(text)) if text != b"7.0.0" => String::from_utf8_lossy(text),
        _ => return Ok(None),
    };
    let mut numbers = version.split('.').map_while(|it| it.parse().ok());
    Ok(numbers.next().zip(numbers.next()))
}

fn broken_off(length: u64, end: &[u8], error: io::Error) -> ExportError {
    match String::from_utf8_lossy(end).rsplit_once(SNAPSHOT_FAILED) {
        Some((_, reason)) => ExportError::Failed(reason.replace(char::is_control, " ")),
        None => ExportError::BrokenOff(length, error),
    }
}

/// Repeats [`ask`] while the cluster lacks a leader.
fn ask_until_led(arguments: &Arguments) -> Result<(impl BufRead + use<>, Vec<u8>), ClientError> {
    let began = Instant::now();
    loop {
        match ask(arguments) {
            Err(ClientError::Refused(error))
                if error.starts_with("NOMASTERLINK") && began.elapsed() < LED_WITHIN =>
            {
                std::thread::sleep(ASKED_EVERY);
            }
            asked => return asked,
        }
    }
}

/// Asks for a copy. Returns its bytes, and the mark that follows them.
fn ask(arguments: &Arguments) -> Result<(impl BufRead + use<>, Vec<u8>), ClientError> {
    let mut client = Client::connect_within(&arguments.target, PATIENCE)?;
    let mut options = vec!["REPLCONF", "capa", "eof", "rdb-only", "1"];
    if arguments.reader.is_none() {
        options.extend(["capa", "lossless"]);
    }
    let reader = arguments.reader.unwrap_or(Reader::Redis7);
    match reader {
        Reader::Redis86 => options.extend(["capa", "stream-receipts"]),
        Reader::Redis8 | Reader::Redis88 => options.extend(["capa", "stream-releases"]),
        Reader::Redis812 => options.extend(["capa", "stream-releases", "capa", "member-expiry"]),
        _ => {}
    }
    match reader {
        Reader::Redis7 => {}
        Reader::Redis74
        | Reader::Redis80
        | Reader::Redis86
        | Reader::Redis8
        | Reader::Redis88
        | Reader::Redis812 => options.extend(["capa", "field-expiry"]),
        Reader::Valkey90 | Reader::Valkey9 => options.extend(["version", "9.0.0"]),
    }
    if matches!(
        reader,
        Reader::Redis8 | Reader::Redis88 | Reader::Redis812 | Reader::Valkey9
    ) {
        options.extend(["capa", "minimal-backlen"]);
    } else {
        options.extend(["capa", "padded-backlen"]);
    }
    client.call(&options)?;
    let address = arguments.target.address.clone();
    let mut stream = BufReader::with_capacity(1 << 20, client.into_answer(&[b"SYNC"])?);
    let mut line = String::new();
    if let Err(source) = stream.by_ref().take(1024).read_line(&mut line) {
        return Err(ClientError::Connection { address, source });
    }
    match (
        line.strip_prefix('-'),
        line.trim_end().strip_prefix("$EOF:"),
    ) {
        (Some(error), _) => Err(ClientError::Refused(error.trim_end().to_owned())),
        (_, Some(mark)) if mark.len() == 40 => Ok((stream, mark.into())),
        _ => Err(ClientError::Unexpected(address)),
    }
}
