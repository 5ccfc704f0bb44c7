//! Alignment and prefetching for the table and the cache. Nothing here changes a result; it only saves time.

use crate::types::sync::Arc;
use crate::types::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

/// A value that begins at a cache line of the processor, and that can be prefetched.
///
/// A lookup in a large store spends most of its time waiting for cold memory, one line after the other: the shard's
/// lock, its index, the key's slot, the cache's lock, its entry, the value. The locks and the entry are `CacheLine`s, so
/// each costs one wait and never two. A caller that knows its next lookups prefetches their lines, and the waits overlap.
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

    /// Starts to load all of its lines.
    #[inline]
    pub fn prefetch_whole(&self) {
        prefetch_lines(std::ptr::from_ref(self).cast(), size_of::<Self>() / LINE_BYTES);
    }
}

/// Starts to load the first three lines of `bytes`. A hundred bytes may lie in so many.
#[inline]
pub fn prefetch_bytes(bytes: &[u8]) {
    prefetch_lines(bytes.as_ptr(), 3);
}

/// Starts to load the first and the last line of a value.
#[inline]
pub fn prefetch_ends<T>(value: &T) {
    prefetch_ends_at(value);
}

/// Like [`prefetch_ends`], for the place behind the last of `values`.
#[inline]
pub fn prefetch_next<T>(values: &[T]) {
    prefetch_ends_at(values.as_ptr_range().end);
}

/// The address and the mask of each shard's index, readable without the shard's lock.
///
/// An address may be out of date. It is only prefetched and never followed, so that wastes a little time and no more.
#[derive(Clone, Debug, Default)]
pub struct IndexAddresses(Arc<[(AtomicPtr<u32>, AtomicUsize)]>);

impl IndexAddresses {
    pub fn new(shards: usize) -> IndexAddresses {
        IndexAddresses((0..shards).map(|_| Default::default()).collect())
    }

    /// Publishes the new index of a shard. Its length is a power of two.
    pub fn set(&self, shard: usize, index: &[u32]) {
        if let Some((first, mask)) = self.0.get(shard) {
            first.store(index.as_ptr().cast_mut(), Ordering::Relaxed);
            mask.store(index.len() - 1, Ordering::Relaxed);
        }
    }

    /// Starts to load the cell that `hash` selects.
    #[inline]
    pub fn prefetch(&self, shard: usize, hash: u64) {
        prefetch(self.address(shard, hash).cast());
    }

    #[inline]
    pub fn address(&self, shard: usize, hash: u64) -> *const u32 {
        let (first, mask) = &self.0[shard];
        // During a resize the address and the mask may belong to different arrays, so the sum may be out of bounds.
        first.load(Ordering::Relaxed).wrapping_add(hash as usize & mask.load(Ordering::Relaxed))
    }
}

#[inline]
fn prefetch_ends_at<T>(place: *const T) {
    let first = place.cast::<u8>();
    prefetch(first);
    prefetch(first.wrapping_add(size_of::<T>() - 1));
}

#[inline]
fn prefetch_lines(first: *const u8, lines: usize) {
    for line in 0..lines {
        prefetch(first.wrapping_add(line * LINE_BYTES));
    }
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
