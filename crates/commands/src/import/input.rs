//! The bytes of an RDB file, which Valkey may have compressed as a whole.

use std::fs::File;
use std::io::{self, BufRead, Chain, Cursor, Read};
use std::os::unix::fs::FileExt;

use coterie_rdb::file::Trailer;
use lz4_flex::frame::FrameDecoder;
use zstd::stream::raw::{self, Operation};

/// The beginning of Valkey's envelope. Its version, the codec, a reserved byte and the kind of contents follow.
pub(super) const ENVELOPE: &[u8] = b"VCS";
/// The envelope of an RDB file in one LZ4 frame.
const RDB_IN_LZ4: &[u8] = b"VCS\x01\x01\x00\x01";
/// The envelope of an RDB file in one Zstandard frame.
const RDB_IN_ZSTD: &[u8] = b"VCS\x01\x02\x00\x01";
const ZSTD_BLOCK_BYTES: usize = 128 << 10;

pub(super) enum Input<R: Read> {
    /// It begins with the bytes that were read in search of an envelope.
    Plain(Chain<Cursor<Vec<u8>>, R>),
    /// The decoder reads no further than it must, so the file's position stays meaningful. `None` after the frame.
    Lz4(Option<Box<FrameDecoder<R>>>),
    Zstd(ZstdFrame<R>),
}

/// Decodes one frame. The library's reader would buffer what follows it, such as the commands of an append-only file.
pub(super) struct ZstdFrame<R> {
    file: R,
    decoder: raw::Decoder<'static>,
    unread: Cursor<Vec<u8>>,
    is_over: bool,
}

impl<R: Read> Read for ZstdFrame<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while !self.is_over && !out.is_empty() {
            let status = (self.decoder.run_on_buffers(self.unread.fill_buf()?, out))
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            self.unread.consume(status.bytes_read);
            self.is_over = status.remaining == 0;
            if status.bytes_written > 0 {
                return Ok(status.bytes_written);
            }
            if self.unread.fill_buf()?.is_empty() {
                // The decoder asks for nothing beyond the frame.
                let mut next = vec![0; status.remaining.min(ZSTD_BLOCK_BYTES)];
                self.file.read_exact(&mut next)?;
                self.unread = Cursor::new(next);
            }
        }
        Ok(0)
    }
}

impl<R: Read> Input<R> {
    pub fn new(mut file: R) -> io::Result<Self> {
        let mut start = Vec::new();
        (file.by_ref().take(RDB_IN_LZ4.len() as u64)).read_to_end(&mut start)?;
        match start.strip_prefix(ENVELOPE) {
            _ if start == RDB_IN_LZ4 => Ok(Input::Lz4(Some(Box::new(FrameDecoder::new(file))))),
            _ if start == RDB_IN_ZSTD => Ok(Input::Zstd(ZstdFrame {
                file,
                decoder: raw::Decoder::new()?,
                unread: Cursor::default(),
                is_over: false,
            })),
            Some([version, codec, flags, kind]) => Err(io::Error::new(
                io::ErrorKind::Unsupported,
                format!(
                    "this compression of Valkey is not supported (version {version}, codec {codec}, flags {flags}, \
                     kind {kind}). Let the server write the file again with 'rdbcompression lz4' or 'yes'"
                ),
            )),
            _ => Ok(Input::Plain(Cursor::new(start).chain(file))),
        }
    }

    pub fn is_compressed(&self) -> bool {
        !matches!(self, Input::Plain(_))
    }
}

impl<R: Read> Read for Input<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self {
            Input::Plain(file) => file.read(out),
            Input::Zstd(frame) => frame.read(out),
            Input::Lz4(None) => Ok(0),
            Input::Lz4(Some(frame)) => {
                let count = frame.read(out)?;
                // The decoder would take what follows for another frame.
                if count == 0 && !out.is_empty() {
                    *self = Input::Lz4(None);
                }
                Ok(count)
            }
        }
    }
}

/// Reads a file from an offset, and leaves its position to others.
struct ReadAt<'f>(&'f File, u64);

impl Read for ReadAt<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read_at(out, self.1)?;
        self.1 += count as u64;
        Ok(count)
    }
}

/// Returns whether an RDB file is as it was written; `None` if no checksum tells.
pub(super) fn is_intact(file: &File) -> Option<bool> {
    let mut input = Input::new(ReadAt(file, 0)).ok()?;
    let (mut trailer, mut piece) = (Trailer::default(), vec![0; super::snapshot::PIECE_BYTES]);
    loop {
        match input.read(&mut piece) {
            Ok(0) => return trailer.is_intact(),
            Ok(count) => trailer.update(&piece[..count]),
            // Any other error is the decoder's.
            Err(error) => return error.raw_os_error().is_none().then_some(false),
        }
    }
}
