//! The types that a `Summary` accepts as keys and values, and the way back from a key's bytes.

use alloc::string::String;
use alloc::vec::Vec;

/// A key or a value of a [`Summary`](crate::Summary): any `AsRef<[u8]>`, or an integer of up to 64
/// bits.
///
/// An integer counts as eight big-endian bytes whatever its type, so both sides agree on a `usize`.
/// The compiler infers `Kind`. That parameter exists because Rust allows no further implementation
/// beside one for every `AsRef<[u8]>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a key or a value of a `Summary`",
    note = "use text, bytes or an integer; convert other types, for example with `to_string`"
)]
pub trait Field<Kind> {
    /// The bytes to hash. They are identical on every platform.
    fn field_bytes(&self) -> impl AsRef<[u8]>;
}

/// The kind of a [`Field`] that is text or bytes.
#[derive(Debug)]
pub enum AsBytes {}

/// The kind of a [`Field`] that is an integer.
#[derive(Debug)]
pub enum AsInteger {}

/// A type to which [`Differences::decode`](crate::Differences::decode) converts keys: `String`, or
/// an integer of up to 64 bits.
pub trait FromKey: Ord + Sized {
    /// The key with these bytes, or `None` if this type has none.
    fn from_key(bytes: Vec<u8>) -> Option<Self>;
}

impl<T: AsRef<[u8]>> Field<AsBytes> for T {
    fn field_bytes(&self) -> impl AsRef<[u8]> {
        self.as_ref()
    }
}

impl<T: Field<AsInteger>> Field<AsInteger> for &T {
    fn field_bytes(&self) -> impl AsRef<[u8]> {
        T::field_bytes(self)
    }
}

impl FromKey for String {
    fn from_key(bytes: Vec<u8>) -> Option<Self> {
        Self::from_utf8(bytes).ok()
    }
}

macro_rules! integers {
    ($wide:ty: $($integer:ty),*) => {$(
        impl Field<AsInteger> for $integer {
            fn field_bytes(&self) -> impl AsRef<[u8]> {
                (*self as $wide).to_be_bytes()
            }
        }

        impl FromKey for $integer {
            fn from_key(bytes: Vec<u8>) -> Option<Self> {
                Self::try_from(<$wide>::from_be_bytes(bytes.try_into().ok()?)).ok()
            }
        }
    )*};
}

integers!(u64: u8, u16, u32, u64, usize);
integers!(i64: i8, i16, i32, i64, isize);
