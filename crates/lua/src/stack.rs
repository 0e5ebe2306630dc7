//! Grows the thread's stack for recursion whose depth a script chooses.

/// Stack that one level may use, with its calls into Lua.
const LEVEL_BYTES_MAX: usize = 256 << 10;
const SEGMENT_BYTES: usize = 2 << 20;

/// Runs the next level of a recursion. In an unoptimized build, Redis' 1,000 levels exceed the stack of a thread.
///
/// No Lua error may jump out of `level`, so it must use Lua only through mlua's safe interface.
pub(crate) fn descend<T>(level: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(LEVEL_BYTES_MAX, SEGMENT_BYTES, level)
}
