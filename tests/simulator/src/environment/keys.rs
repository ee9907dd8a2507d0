//! A key service. Each member has keys of its own, and each open of a log gets another as the
//! current one.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};

use seawall::encryption::{Encryption, Key, KeyProvider};

const KEYS_PER_MEMBER: u8 = 3;

struct MemberKeys(RangeInclusive<u64>);

impl KeyProvider for MemberKeys {
    fn keys(&self) -> Result<Vec<Key>, Box<dyn std::error::Error + Send + Sync>> {
        static OPENS: AtomicUsize = AtomicUsize::new(0);
        let numbers = *self.0.start() as u8 * KEYS_PER_MEMBER..(*self.0.end() as u8 + 1) * KEYS_PER_MEMBER;
        let mut keys: Vec<Key> = numbers.map(|number| Key::from_bytes(&[number; 32])).collect();
        keys.rotate_left(OPENS.fetch_add(1, Ordering::Relaxed) % usize::from(KEYS_PER_MEMBER));
        Ok(keys)
    }
}

pub fn encryption_of(members: RangeInclusive<u64>) -> Encryption {
    Encryption::new(MemberKeys(members)).expect("the member has keys")
}
