//! The layout of an entry in the arena: a single allocation that is fully initialised before it is
//! published. Only its links to other entries change afterwards.

use std::alloc::Layout;
use std::marker::PhantomData;
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicPtr, Ordering};

use super::arena::Arena;
use crate::key::{self, TRAILER};

/// The header that precedes the user key, trailer and value.
#[repr(C)]
pub(super) struct Header {
    /// The previously inserted entry.
    previous: Link,
    /// The next older version of its key.
    older: Link,
    /// The next key in its bucket of the index.
    next_key: Link,
    key_len: u32,
    value_len: u32,
}

/// An optional pointer to an entry, which one thread sets while others read it.
#[derive(Default)]
pub(super) struct Link(AtomicPtr<Header>);

impl Link {
    pub(super) fn get(&self) -> Option<Record<'static>> {
        // SAFETY: the pointer is null, or `set` stored it with `Release` from a fully initialised
        // record with the same lifetime.
        #[expect(unsafe_code, reason = "records are reached through atomic pointers")]
        unsafe {
            Record::from_ptr(self.0.load(Ordering::Acquire))
        }
    }

    pub(super) fn set(&self, record: Option<Record<'static>>) {
        self.0.store(record.map_or(ptr::null_mut(), Record::as_ptr), Ordering::Release);
    }
}

/// An entry whose arena lives at least as long as `'a`. Equality is pointer identity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Record<'a> {
    header: NonNull<Header>,
    arena: PhantomData<&'a Arena>,
}

// SAFETY: it points to memory that is immutable except for atomics.
#[expect(unsafe_code, reason = "a shared reference, in essence")]
unsafe impl Send for Record<'_> {}
// SAFETY: as above.
#[expect(unsafe_code, reason = "a shared reference, in essence")]
unsafe impl Sync for Record<'_> {}

impl<'a> Record<'a> {
    /// Copies an entry into the arena.
    ///
    /// # Safety
    /// The arena must outlive the returned record and all references obtained through it.
    #[expect(unsafe_code, reason = "the arena's owner cannot borrow it for its own lifetime")]
    pub(super) unsafe fn new(arena: &mut Arena, key: &[u8], trailer: u64, value: &[u8]) -> Self {
        let key_len = u32::try_from(key.len()).expect("a key is at most 64 KiB long");
        let value_len = u32::try_from(value.len()).expect("a value is at most 1 GiB long");
        let bytes = size_of::<Header>() + key.len() + TRAILER + value.len();
        let layout = Layout::from_size_align(bytes, align_of::<Header>())
            .expect("key and value lengths are far below the size limit");
        let header = arena.allocate(layout).cast::<Header>();
        let (previous, older, next_key) = Default::default();
        // SAFETY: the allocation is exclusively ours, aligned for the header, and exactly large
        // enough for the header, key, trailer and value, which are written consecutively.
        unsafe {
            header.write(Header { previous, older, next_key, key_len, value_len });
            let bytes = header.add(1).cast::<u8>().as_ptr();
            ptr::copy_nonoverlapping(key.as_ptr(), bytes, key.len());
            bytes.add(key.len()).cast::<[u8; TRAILER]>().write(trailer.to_le_bytes());
            ptr::copy_nonoverlapping(value.as_ptr(), bytes.add(key.len() + TRAILER), value.len());
        }
        Self { header, arena: PhantomData }
    }

    /// # Safety
    /// `header` must be null, or come from [`as_ptr`](Self::as_ptr) on a record whose arena
    /// outlives `'a`. That record's `new` must happen-before this call.
    #[expect(unsafe_code, reason = "records are reached through atomic pointers")]
    pub(super) unsafe fn from_ptr(header: *mut Header) -> Option<Self> {
        NonNull::new(header).map(|header| Self { header, arena: PhantomData })
    }

    pub(super) fn as_ptr(self) -> *mut Header {
        self.header.as_ptr()
    }

    fn header(self) -> &'a Header {
        // SAFETY: `new` initialised the header, only shared references to it exist since, and the
        // arena lives for `'a`.
        #[expect(unsafe_code, reason = "a shared reference, in essence")]
        unsafe {
            self.header.as_ref()
        }
    }

    pub(super) fn previous(self) -> &'a Link {
        &self.header().previous
    }

    pub(super) fn older(self) -> &'a Link {
        &self.header().older
    }

    pub(super) fn next_key(self) -> &'a Link {
        &self.header().next_key
    }

    /// The encoded internal key and the value.
    pub(super) fn parts(self) -> (&'a [u8], &'a [u8]) {
        // SAFETY: `new` initialised as many bytes after the header as its lengths specify. They
        // never change, and the arena lives for `'a`.
        #[expect(unsafe_code, reason = "the key and value follow the header")]
        unsafe {
            let Header { key_len, value_len, .. } = *self.header();
            let key_len = key_len as usize + TRAILER;
            let bytes = self.header.add(1).cast::<u8>().as_ptr();
            let key = std::slice::from_raw_parts(bytes, key_len);
            (key, std::slice::from_raw_parts(bytes.add(key_len), value_len as usize))
        }
    }

    /// User key and trailer.
    pub(super) fn key(self) -> (&'a [u8], u64) {
        key::split(self.parts().0)
    }
}
