//! A program written for the release 895034d, which must compile and work with every later version.
//!
//! It uses the whole public API of the five libraries. Do not edit it to make it pass: a failure
//! here means that applications break too.
#![allow(deprecated)] // Deprecated names are promised too.

#[macro_use]
mod checks;

mod api;
mod archive_works;
mod replica_works;

#[test]
fn implementations_from_macros_and_of_hidden_traits_exist() {
    use seawall_archive::Archiver;
    use seawall_replica::Data;

    fn round_trip<T: Data + PartialEq + std::fmt::Debug>(value: T) {
        assert_eq!(T::decode(&value.encode().unwrap()).unwrap(), value);
    }
    macro_rules! integers {
        ($($integer:ty),*) => { $( round_trip(<$integer>::MAX - 1); )* };
    }
    integers!(u8, i8, u16, i16, u32, i32, u64, i64, u128, i128);
    let _: fn(&seawall::Wal, _) -> Archiver = Archiver::new;
    let _: fn(&seawall::raft::RaftLog, _) -> Archiver = Archiver::new;
}
