//! Alignment and prefetching for the table and the cache. Nothing here changes a result; it only saves time.

use crate::types::sync::Arc;
use crate::types::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

/// A value that begins at a cache line of the processor, and that can be prefetched.
///
/// A lookup in a large store spends most of its time waiting for cold memory, one line after the other: the shard's
/// lock, the key's bucket, the cache's lock, its entry, the value. Each of the first four is a `CacheLine`, so it costs
/// one wait and never two. A caller that knows its next lookups prefetches their lines, and the waits overlap.
///
/// `cargo bench --bench table -- prefetch` measures cold reads with and without prefetching. If the difference is gone,
/// this file can go too. Only x86-64 prefetches; on other processors the calls do nothing.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct CacheLine<T>(pub T);

/// The size of a cache line, in bytes.
pub const LINE_BYTES: usize = align_of::<CacheLine<()>>();

impl<T> CacheLine<T> {
    /// Starts to load the value's first line, without waiting for it.
    #[inline]
    pub fn prefetch(&self) {
        prefetch(std::ptr::from_ref(self).cast());
    }
}

/// Starts to load the first two lines of `bytes`.
#[inline]
pub fn prefetch_bytes(bytes: &[u8]) {
    prefetch_pair(bytes.as_ptr());
}

/// The address and the index mask of each shard's array of [`CacheLine`]s, readable without the shard's lock.
///
/// An address may be out of date. It is only prefetched and never followed, so that wastes a little time and no more.
#[derive(Clone, Debug, Default)]
pub struct LineAddresses(Arc<[(AtomicPtr<u8>, AtomicUsize)]>);

impl LineAddresses {
    pub fn new(shards: usize) -> LineAddresses {
        LineAddresses((0..shards).map(|_| Default::default()).collect())
    }

    /// Publishes the new array of a shard. Its length is a power of two, and each element is one line.
    pub fn set<T>(&self, shard: usize, lines: &[CacheLine<T>]) {
        const { assert!(size_of::<CacheLine<T>>() == LINE_BYTES) };
        if let Some((first, mask)) = self.0.get(shard) {
            first.store(lines.as_ptr().cast_mut().cast(), Ordering::Relaxed);
            mask.store(lines.len() - 1, Ordering::Relaxed);
        }
    }

    /// Starts to load the line that `hash` selects, and the next one, where linear probing continues.
    #[inline]
    pub fn prefetch(&self, shard: usize, hash: u64) {
        prefetch_pair(self.address(shard, hash));
    }

    #[inline]
    pub fn address(&self, shard: usize, hash: u64) -> *const u8 {
        let (first, mask) = &self.0[shard];
        let start = first.load(Ordering::Relaxed);
        let line = hash as usize & mask.load(Ordering::Relaxed);
        // During a resize the address and the mask may belong to different arrays, so the sum may be out of bounds.
        start.wrapping_add(line * LINE_BYTES)
    }
}

#[inline]
fn prefetch_pair(address: *const u8) {
    prefetch(address);
    prefetch(address.wrapping_add(LINE_BYTES));
}

#[inline]
#[cfg_attr(not(all(target_arch = "x86_64", not(miri))), expect(unused_variables, reason = "no such instruction"))]
fn prefetch(address: *const u8) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    #[expect(unsafe_code, reason = "a prefetch reads nothing that the program could see")]
    // SAFETY: the instruction is part of SSE, which every x86-64 processor has. It takes any address, valid or not, never
    // faults, and neither reads nor writes anything as far as the program's memory is concerned.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
}
