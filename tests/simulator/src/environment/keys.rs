//! A key service. Each member has keys of its own, and each open of a log gets another as the
//! current one.

use std::sync::atomic::{AtomicUsize, Ordering};

use seawall::encryption::{Encryption, Key, KeyProvider};

const KEYS_PER_MEMBER: u8 = 3;

struct MemberKeys(u64);

impl KeyProvider for MemberKeys {
    fn keys(&self) -> Result<Vec<Key>, Box<dyn std::error::Error + Send + Sync>> {
        static OPENS: AtomicUsize = AtomicUsize::new(0);
        let key = |number| Key::from_bytes(&[self.0 as u8 * KEYS_PER_MEMBER + number; 32]);
        let mut keys: Vec<Key> = (0..KEYS_PER_MEMBER).map(key).collect();
        keys.rotate_left(OPENS.fetch_add(1, Ordering::Relaxed) % usize::from(KEYS_PER_MEMBER));
        Ok(keys)
    }
}

pub fn encryption_of(member: u64) -> Encryption {
    Encryption::new(MemberKeys(member)).expect("the member has keys")
}
