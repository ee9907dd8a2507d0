//! Type-checks the items that `seawall-replica` gained. Each future must stay `Send`.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use seawall::io::Disk;
use seawall::raft::{RaftLog, RaftOptions};
use seawall_replica::{
    Data, Error, Factory, Host, HostOptions, InMemory, Json, Partitions, Replacement, Replica, StateMachine,
    Tls, View,
};

/// The future of a call that can fail.
trait Call<T>: Future<Output = Result<T, Error>> + Send {}
impl<T, F: Future<Output = Result<T, Error>> + Send> Call<T> for F {}

#[rustfmt::skip]
fn types() {
    variants!(Error {
        Incomplete { group: u64, why: String },
    });
    bounds!(Replacement: Send, Sync, Unpin, Clone, Debug);
    fields!(Replacement {
        group: u64,
        remaining: usize,
        result: Result<(), Error>,
    });
    fields!(View {
        preferred_leader: Option<u64>,
    });
    values!(InMemory {
        with_digest: fn(InMemory<u64, u8, u16>, fn(&u64) -> u64) -> InMemory<u64, u8, u16>,
    });
    compiles! {
        fn min_application_version(a: &impl Data) -> u32 {
            a.min_application_version()
        }
        fn of_json(a: &impl Json) -> u32 {
            Json::min_application_version(a)
        }
        fn from_files(a: impl AsRef<Path>, b: impl AsRef<Path>, c: impl AsRef<Path>) -> Result<Tls, Error> {
            Tls::from_files(a, b, c)
        }
    }
}

#[rustfmt::skip]
fn host() {
    values!(Host {
        is_drained: fn(&Host) -> bool,
        log: fn(&Host) -> Option<RaftLog>,
        replicas: fn(&Host) -> BTreeMap<u64, Result<View, Error>>,
        set_tls: fn(&Host, &Tls) -> Result<(), Error>,
    });
    values!(HostOptions {
        balance_leaders: fn(HostOptions, bool) -> HostOptions,
        max_log_bytes: fn(HostOptions, u64) -> HostOptions,
        max_set_aside: fn(HostOptions, u64) -> HostOptions,
        retained_bytes: fn(HostOptions, u64) -> HostOptions,
    });
    compiles! {
        fn drain(a: &Host) -> impl Call<()> {
            a.drain()
        }
        fn resume(a: &Host) -> impl Call<()> {
            a.resume()
        }
        fn replace_member(a: &Host, b: u64, c: u64, d: Duration, e: impl FnMut(Replacement) + Send) -> impl Call<()> {
            a.replace_member(b, c, d, e)
        }
        fn admin(a: HostOptions, b: impl Into<String>) -> HostOptions {
            a.admin(b)
        }
        fn start_in(a: HostOptions, b: &Path, c: RaftOptions, d: Vec<(u64, String)>) -> impl Call<Host> {
            a.start_in(b, c, d)
        }
        fn start_on(a: HostOptions, b: Arc<dyn Disk>, c: RaftOptions, d: [(u64, &str); 1]) -> impl Call<Host> {
            a.start_on(b, c, d)
        }
    }
}

#[rustfmt::skip]
fn replica() {
    compiles! {
        fn prefer_leader<M: StateMachine>(a: &Replica<M>, b: Option<u64>) -> impl Call<()> {
            a.prefer_leader(b)
        }
        fn set_members<M: StateMachine>(a: &Replica<M>, b: Vec<u64>, c: [u64; 1]) -> impl Call<()> {
            a.set_members(b, c)
        }
        async fn wait_for<M: StateMachine, T>(a: &Replica<M>, b: impl FnMut(&M) -> Option<T>) -> Result<T, Error> {
            a.wait_for(b).await
        }
        fn wait_for_is_send<M: StateMachine>(a: &Replica<M>, b: fn(&M) -> Option<u64>) -> impl Call<u64> {
            a.wait_for(b)
        }
    }
}

#[rustfmt::skip]
fn partitions<S: StateMachine>() {
    bounds!(Partitions<S>: Send, Sync, Clone, Debug);
    values!(Partitions {
        get: fn(&Partitions<S>, u64) -> Option<Replica<S>>,
        watch: fn(&Partitions<S>) -> tokio::sync::watch::Receiver<BTreeMap<u64, Replica<S>>>,
    });
    compiles! {
        fn create<M: StateMachine>(a: &Partitions<M>, b: u64, c: Vec<u64>) -> impl Call<Option<Replica<M>>> {
            a.create(b, c)
        }
        fn delete<M: StateMachine>(a: &Partitions<M>, b: u64) -> impl Call<()> {
            a.delete(b)
        }
        fn start<F: Factory>(a: &Host, b: impl RangeBounds<u64> + Send, c: F) -> impl Call<Partitions<F::Machine>> {
            Partitions::start(a, b, c)
        }
        fn from_closure<M: StateMachine>(a: impl Fn(u64) -> M + Send + Sync + 'static) -> impl Factory<Machine = M> {
            a
        }
        fn discard(a: &impl Factory, b: u64) -> std::io::Result<()> {
            a.discard(b)
        }
        struct Databases;
        impl Factory for Databases {
            type Machine = InMemory<u64, u64, u64>;

            fn open(&self, _: u64) -> std::io::Result<Self::Machine> {
                Err(std::io::ErrorKind::NotFound.into())
            }
        }
    }
}
