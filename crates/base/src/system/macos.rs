//! The calls that macOS has for facts that Linux keeps in `/proc`.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::path::PathBuf;

use rustix::net::SendFlags;

use super::Resident;

/// The interface on which event loops wait.
pub const EVENT_API: &str = "kqueue";
/// Sockets have `SO_NOSIGPIPE` instead, which the standard library and Tokio set.
pub(super) const NO_SIGPIPE: SendFlags = SendFlags::empty();

/// Returns the id of the machine's current boot.
pub fn boot_id() -> Option<String> {
    let mut text = [0u8; 64];
    let mut length = text.len();
    // SAFETY: the name is a C string, the call writes at most `length` bytes, and no new value is given (sysctl(3)).
    let code = unsafe {
        libc::sysctlbyname(
            c"kern.bootsessionuuid".as_ptr(),
            text.as_mut_ptr().cast(),
            &raw mut length,
            std::ptr::null_mut(),
            0,
        )
    };
    let id = CStr::from_bytes_until_nul(&text).ok()?.to_str().ok()?;
    (code == 0 && !id.is_empty()).then(|| id.to_owned())
}

/// Returns a directory whose files last until a reboot, whatever happens to other file systems. It is on the system's volume,
/// which can't be detached.
pub fn shared_memory() -> PathBuf {
    std::env::temp_dir()
}

/// Returns the physical memory of the process.
pub fn resident_memory() -> Option<Resident> {
    let mut usage = MaybeUninit::<libc::rusage_info_v0>::zeroed();
    let process = std::process::id().cast_signed();
    // SAFETY: the call fills the structure of the version that it is given. Its pointer is declared with one level of
    // indirection too many (libproc.h).
    let code =
        unsafe { libc::proc_pid_rusage(process, libc::RUSAGE_INFO_V0, usage.as_mut_ptr().cast()) };
    // SAFETY: it consists of integers, and was zeroed.
    let usage = unsafe { usage.assume_init() };
    // The footprint leaves out clean pages of files.
    let files = usage
        .ri_resident_size
        .saturating_sub(usage.ri_phys_footprint);
    (code == 0).then_some(Resident {
        total: usage.ri_resident_size as usize,
        files: files as usize,
    })
}
