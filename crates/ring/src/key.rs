//! The types that a `Ring` accepts as keys, and the bytes that it hashes for them.

/// A key of a [`Ring`](crate::Ring): any `AsRef<[u8]>`, or an integer of up to 64 bits.
///
/// An integer is hashed as eight big-endian bytes whatever its type, so `7_u32` and `7_u64` are the
/// same key, and `"7"` is another. The compiler infers `Kind`. That parameter exists because Rust
/// allows no further implementation beside one for every `AsRef<[u8]>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a key of a `Ring`",
    note = "a key is text, bytes or an integer; convert other types, for example with `to_string`"
)]
pub trait Key<Kind> {
    /// The bytes to hash. They are identical on every platform and in every future version.
    fn key_bytes(&self) -> impl AsRef<[u8]>;
}

/// The kind of a [`Key`] that is text or bytes.
#[derive(Debug)]
pub enum AsBytes {}

/// The kind of a [`Key`] that is an integer.
#[derive(Debug)]
pub enum AsInteger {}

impl<T: AsRef<[u8]>> Key<AsBytes> for T {
    fn key_bytes(&self) -> impl AsRef<[u8]> {
        self.as_ref()
    }
}

impl<T: Key<AsInteger>> Key<AsInteger> for &T {
    fn key_bytes(&self) -> impl AsRef<[u8]> {
        T::key_bytes(self)
    }
}

macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl Key<AsInteger> for $integer {
            fn key_bytes(&self) -> impl AsRef<[u8]> {
                // The cast extends the sign, so a negative number is the same key in every width.
                (*self as u64).to_be_bytes()
            }
        }
    )*};
}

integers!(u8, u16, u32, u64, usize, i8, i16, i32, i64, isize);

#[cfg(test)]
mod tests {
    use crate::{Ring, Token};

    #[test]
    fn an_integer_is_hashed_as_eight_big_endian_bytes_whatever_its_type() {
        let expected = Token::of_whole(&[0, 0, 0, 0, 0, 0, 1, 2]);
        let borrowed: &u64 = &258;
        assert_eq!(Token::of_key(258), expected);
        assert_eq!(Token::of_key(258_u16), expected);
        assert_eq!(Token::of_key(258_usize), expected);
        assert_eq!(Token::of_key(borrowed), expected);
        assert_eq!(Token::of_key(-1_i8), Token::of_whole(&[0xff; 8]));
    }

    #[test]
    fn every_lookup_takes_an_integer_and_still_takes_generic_bytes() {
        fn node_of<'a>(ring: &Ring<&'a str>, key: &impl AsRef<[u8]>) -> Option<&'a str> {
            ring.get(key).copied()
        }
        let before = Ring::new(["a", "b"]);
        let moves = before.moves_to(&Ring::new(["a"]));
        for key in 0..100_u64 {
            let bytes = key.to_be_bytes();
            assert_eq!(before.get(key).copied(), node_of(&before, &bytes));
            assert_eq!(before.replicas(key, 2), before.replicas(bytes, 2));
            assert_eq!(moves.get(key), moves.get(bytes));
        }
    }
}
