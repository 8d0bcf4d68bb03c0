//! An untyped arena: memory is allocated piece by piece and freed all at once.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;

/// Chunks start and end on a cache line boundary.
const LINE: usize = 64;
/// Size of the first chunk. Sizes double up to the maximum, so that a small memtable stays small.
const SMALLEST_CHUNK: usize = 4 << 10;
/// The size of a huge page, where the system has them.
const LARGEST_CHUNK: usize = 2 << 20;
/// A chunk counts in full even if it is barely used. Chunks are limited to this fraction (1/n) of
/// the expected arena size to bound the waste.
const MAX_WASTE_DIVISOR: usize = 8;

/// A bump allocator.
pub(super) struct Arena {
    /// The allocated chunks, which are freed on drop.
    chunks: Vec<(NonNull<u8>, Layout)>,
    /// The unused part of the current chunk: `left` bytes starting at `free`.
    free: NonNull<u8>,
    left: usize,
    /// Size of the next chunk.
    next_chunk: usize,
    /// Maximum size of a regular chunk.
    largest_chunk: usize,
    /// Total size of all chunks.
    bytes: usize,
}

// SAFETY: the arena owns its chunks exclusively and never reads them. The types allocated in it
// determine their own thread safety.
#[expect(unsafe_code, reason = "owns raw memory")]
unsafe impl Send for Arena {}

impl Arena {
    /// Creates an arena with an expected total size of `capacity` bytes.
    pub(super) fn new(capacity: usize) -> Self {
        let max = (capacity / MAX_WASTE_DIVISOR).clamp(SMALLEST_CHUNK, LARGEST_CHUNK);
        Self {
            chunks: Vec::new(),
            free: NonNull::dangling(),
            left: 0,
            next_chunk: SMALLEST_CHUNK,
            largest_chunk: 1 << max.ilog2(),
            bytes: 0,
        }
    }

    /// Returns the allocated memory in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.chunks.capacity() * size_of::<(NonNull<u8>, Layout)>()
    }

    /// Estimates the memory usage after allocating `more` bytes, rounded to whole pages.
    pub(super) fn bytes_with(&self, more: usize) -> usize {
        self.bytes() + more.saturating_sub(self.left).next_multiple_of(SMALLEST_CHUNK)
    }

    /// Allocates uninitialised memory for `layout`, whose alignment must be at most a cache line.
    /// The allocation overlaps no other, and is valid for reads and writes until the arena is
    /// dropped, even if the arena is moved.
    pub(super) fn allocate(&mut self, layout: Layout) -> NonNull<u8> {
        let (bytes, align) = (layout.size(), layout.align());
        assert!(align <= LINE, "alignment must not exceed a cache line");
        // Chunks end on a multiple of every supported alignment, so the remaining size gives the
        // padding.
        let skip = self.left % align;
        if bytes + skip > self.left {
            // A large allocation gets its own chunk, so that the rest of the current one is not
            // wasted.
            if bytes > self.largest_chunk / 4 {
                return self.chunk(bytes);
            }
            while self.next_chunk < bytes {
                self.next_chunk *= 2;
            }
            self.left = self.next_chunk;
            self.free = self.chunk(self.left);
            self.next_chunk = (self.next_chunk * 2).min(self.largest_chunk);
            return self.allocate(layout);
        }
        // SAFETY: `skip + bytes <= left`, so both pointers are within the chunk or one past its
        // end.
        #[expect(unsafe_code, reason = "pointer arithmetic within the chunk")]
        unsafe {
            let piece = self.free.add(skip);
            self.free = piece.add(bytes);
            self.left -= skip + bytes;
            piece
        }
    }

    fn chunk(&mut self, bytes: usize) -> NonNull<u8> {
        assert!(bytes > 0, "a chunk must not be empty");
        let align = if bytes == LARGEST_CHUNK { LARGEST_CHUNK } else { LINE };
        let layout = Layout::from_size_align(bytes, align)
            .expect("a chunk is smaller than the address space");
        // SAFETY: the layout's size is not zero.
        #[expect(
            unsafe_code,
            reason = "uninitialised memory: touching it first would cost as much as an insert"
        )]
        let chunk = unsafe { alloc(layout) };
        let chunk = NonNull::new(chunk).unwrap_or_else(|| handle_alloc_error(layout));
        if bytes == LARGEST_CHUNK {
            advise_huge_page(chunk);
        }
        self.chunks.push((chunk, layout));
        self.bytes += bytes;
        chunk
    }
}

/// Requests a huge page for a chunk. With normal pages, each step of a search in a large memtable
/// is a TLB miss. Failure is harmless on systems without huge pages.
fn advise_huge_page(chunk: NonNull<u8>) {
    #[cfg(target_os = "linux")]
    {
        use rustix::mm::{Advice, madvise};

        // SAFETY: the arena owns the chunk, and this advice only changes how it is mapped.
        #[expect(unsafe_code, reason = "advice about raw memory")]
        let _ = unsafe { madvise(chunk.as_ptr().cast(), LARGEST_CHUNK, Advice::LinuxHugepage) };
    }
    #[cfg(not(target_os = "linux"))]
    let _ = chunk;
}

impl Drop for Arena {
    fn drop(&mut self) {
        for (chunk, layout) in &self.chunks {
            // SAFETY: `Self::chunk` obtained the pointer from `alloc` with this layout, and it is
            // freed only once.
            #[expect(unsafe_code, reason = "frees the memory that `chunk` allocated")]
            unsafe {
                dealloc(chunk.as_ptr(), *layout);
            }
        }
    }
}
