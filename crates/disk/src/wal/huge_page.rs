//! A buffer for direct writes: aligned, and contiguous where the system allows, from which a disk takes them much faster.

use std::io;

use memmap2::MmapMut;

/// Usual size of a huge page. Only speed depends on it.
pub(super) const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Takes no memory before it is used.
pub(super) struct HugePage(MmapMut);

impl HugePage {
    pub fn new() -> io::Result<Self> {
        let map = MmapMut::map_anon(2 * HUGE_PAGE_BYTES)?;
        coterie_base::system::calls().advise_buffer_of_huge_pages(&map);
        Ok(HugePage(map))
    }

    pub fn bytes(&mut self) -> &mut [u8] {
        let address = self.0.as_ptr().addr();
        &mut self.0[address.next_multiple_of(HUGE_PAGE_BYTES) - address..][..HUGE_PAGE_BYTES]
    }
}
