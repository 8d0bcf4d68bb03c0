//! Bearer tokens: the secret that a client presents, and the record that the cluster keeps of it.
//!
//! A token has 256 random bits, so a fast hash protects it as well as a password hash would.

use core::fmt;
use core::str::FromStr;

use crate::AuthError;

/// The prefixes of a user's token and of a cluster key's, for people and secret scanners.
pub(crate) const PREFIXES: [&str; 2] = ["kvt_", "kvk_"];
const ID_DIGITS: usize = 16;
const SECRET_DIGITS: usize = 64;

// Contexts of the key derivation. Changing one invalidates existing tokens.
const ID_CONTEXT: &str = "kvorum token id v1";
const HASH_CONTEXT: &str = "kvorum token hash v1";
const CLUSTER_KEY_CONTEXT: &str = "kvorum cluster key token v1";

/// A secret that identifies its holder: `kvt_`, the id, `_`, and 64 hexadecimal digits.
///
/// `Debug` shows only the id, and `==` takes constant time.
#[derive(Clone)]
pub struct Token {
    id: TokenId,
    hash: blake3::Hash,
    text: Box<str>,
}

impl Token {
    /// A new token for a user. `random` must come from a cryptographically secure source.
    #[must_use]
    pub fn from_random(random: [u8; 32]) -> Self {
        Self::from_secret(PREFIXES[0], random)
    }

    /// The token that proves possession of a cluster key, without revealing the key. It starts with
    /// `kvk_`.
    #[must_use]
    pub fn from_cluster_key(key: &[u8; 32]) -> Self {
        Self::from_secret(PREFIXES[1], blake3::derive_key(CLUSTER_KEY_CONTEXT, key))
    }

    /// The token of the first key in the text of a cluster key file, which is the key that the
    /// nodes use. `None` if [`parse_cluster_keys`](crate::parse_cluster_keys) refuses the text.
    #[must_use]
    pub fn from_cluster_key_file(text: &str) -> Option<Self> {
        Some(Self::from_cluster_key(crate::parse_cluster_keys(text).ok()?.first()?))
    }

    fn from_secret(prefix: &str, secret: [u8; 32]) -> Self {
        let derived = blake3::derive_key(ID_CONTEXT, &secret);
        let id = TokenId(u64::from_be_bytes(core::array::from_fn(|index| derived[index])));
        Self::new(id, &format!("{prefix}{id}_{}", blake3::Hash::from(secret).to_hex()))
    }

    fn new(id: TokenId, text: &str) -> Self {
        Self {
            id,
            hash: blake3::derive_key(HASH_CONTEXT, text.as_bytes()).into(),
            text: text.into(),
        }
    }

    /// The secret text, to send or to show once. Never log it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.text
    }

    /// The public id.
    #[must_use]
    pub fn id(&self) -> TokenId {
        self.id
    }

    /// Whether the token claims to come from a cluster key. To verify that, compare it with
    /// [`Self::from_cluster_key`].
    #[must_use]
    pub fn is_from_cluster_key(&self) -> bool {
        self.text.starts_with(PREFIXES[1])
    }

    /// What to store of this token. Times are Unix milliseconds.
    #[must_use]
    pub fn record(&self, created_ms: u64, expires_ms: Option<u64>) -> TokenRecord {
        TokenRecord { id: self.id, hash: self.hash, created_ms, expires_ms }
    }
}

impl FromStr for Token {
    type Err = AuthError;

    /// Ignores surrounding white space, such as the line break at the end of a file.
    fn from_str(text: &str) -> Result<Self, AuthError> {
        let text = text.trim();
        let rest = PREFIXES.iter().find_map(|prefix| text.strip_prefix(prefix));
        let (id, secret) = rest.and_then(|it| it.split_once('_')).ok_or(AuthError::Malformed)?;
        match parse_id(id) {
            Some(id) if is_hex(secret, SECRET_DIGITS) => Ok(Self::new(id, text)),
            _ => Err(AuthError::Malformed),
        }
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash // `blake3::Hash` compares in constant time.
    }
}

impl Eq for Token {}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}, secret)", self.id)
    }
}

/// The public name of a token: 16 hexadecimal digits. It is safe to log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenId(u64);

impl From<u64> for TokenId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl From<TokenId> for u64 {
    fn from(id: TokenId) -> Self {
        id.0
    }
}

impl FromStr for TokenId {
    type Err = crate::SecurityError;

    /// Parses an id, or takes it from a whole token.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let from_token = || text.parse::<Token>().ok().map(|token| token.id);
        parse_id(text).or_else(from_token).ok_or(crate::SecurityError::BadTokenId)
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenId({self})")
    }
}

/// What is stored of a token. The token cannot be recovered from it.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenRecord {
    id: TokenId,
    hash: blake3::Hash,
    created_ms: u64,
    expires_ms: Option<u64>,
}

impl TokenRecord {
    /// Builds a record from received or stored parts.
    #[must_use]
    pub fn from_parts(
        id: TokenId,
        hash: [u8; 32],
        created_ms: u64,
        expires_ms: Option<u64>,
    ) -> Self {
        Self { id, hash: hash.into(), created_ms, expires_ms }
    }

    /// The token's public id.
    #[must_use]
    pub fn id(&self) -> TokenId {
        self.id
    }

    /// The hash of the token.
    #[must_use]
    pub fn hash(&self) -> &[u8; 32] {
        self.hash.as_bytes()
    }

    /// When the token was created, in Unix milliseconds.
    #[must_use]
    pub fn created_ms(&self) -> u64 {
        self.created_ms
    }

    /// From when the token is refused, in Unix milliseconds; `None` if it does not expire.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        self.expires_ms
    }

    /// Whether the token has not expired.
    #[must_use]
    pub fn is_live(&self, now_ms: u64) -> bool {
        self.expires_ms.is_none_or(|expires_ms| now_ms < expires_ms)
    }

    /// Whether this is the record of `token`. Takes constant time.
    pub(crate) fn matches(&self, token: &Token) -> bool {
        self.hash == token.hash
    }
}

impl fmt::Debug for TokenRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenRecord")
            .field("id", &self.id)
            .field("created_ms", &self.created_ms)
            .field("expires_ms", &self.expires_ms)
            .finish_non_exhaustive()
    }
}

fn parse_id(text: &str) -> Option<TokenId> {
    u64::from_str_radix(text, 16).ok().filter(|_| is_hex(text, ID_DIGITS)).map(TokenId)
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_its_text_form_and_a_damaged_one_does_not_parse() {
        let token = Token::from_random([7; 32]);
        let text = token.expose();
        assert_eq!(text, format!("kvt_{}_{}", token.id(), "07".repeat(32)));
        assert_eq!(format!("{text}\r\n").parse(), Ok(token.clone()));
        assert_eq!(text.parse(), Ok(token.id()));
        assert_eq!(token.id().to_string().parse(), Ok(token.id()));
        for damaged in ["", &text[1..], &text[..text.len() - 1], &format!("{text}0"), "kvt_é_é"] {
            assert_eq!(damaged.parse::<Token>(), Err(AuthError::Malformed), "{damaged}");
        }
    }

    #[test]
    fn the_token_of_a_cluster_key_does_not_contain_the_key() {
        let token = Token::from_cluster_key(&[7; 32]);
        assert!(token.is_from_cluster_key() && !token.expose().contains("07070707"));
        assert_eq!(token.expose().parse(), Ok(token.clone()));
        assert_ne!(token, Token::from_cluster_key(&[8; 32]));
        assert!(!Token::from_random([7; 32]).is_from_cluster_key());
    }

    #[test]
    fn debug_output_has_the_id_and_no_secret() {
        let token = Token::from_random([7; 32]);
        let shown = format!("{token:?} {:?}", token.record(0, None));
        assert!(shown.contains(&token.id().to_string()), "{shown}");
        assert!(!shown.contains("0707") && !shown.contains(&*token.hash.to_hex()), "{shown}");
    }
}
