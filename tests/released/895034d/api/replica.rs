//! Type-checks the items of `seawall_replica`.

use std::fmt::{Debug, Display};
use std::time::Duration;

use crate::checks::any;

#[rustfmt::skip]
pub fn check() {
    names!(seawall_replica {
        Data, Durable, Error, Host, HostOptions, InMemory, Json, MemberStatus, Proposal, Replica,
        StateMachine, Status, Tcp, Transport, View,
    });

    {
        #[derive(Debug)]
        struct Minimal;
        impl Data for Minimal {
            fn decode(_: &[u8]) -> Result<Self, Box<dyn Send + Sync + std::error::Error>> { any() }
            fn encode(&self) -> Result<Vec<u8>, Box<dyn Send + Sync + std::error::Error>> { any() }
        }
        let _ = Minimal;
    }
    calls!(Data {
        fn decode<X: Data>(a: &[u8]) -> Result<X, Box<dyn Send + Sync + std::error::Error>> { X::decode(a) }
        fn encode<X: Data>(a: &X) -> Result<Vec<u8>, Box<dyn Send + Sync + std::error::Error>> {
            X::encode(a)
        }
    });
    generic_impls!(Data {
        [] (): Data;
        [] String: Data;
        [] Vec<u8>: Data;
        [] bool: Data;
        [T: Data, E: Data] Result<T, E>: Data;
        [T: Data] Option<T>: Data;
        [T: Json] T: Data;
    });

    {
        #[derive(Debug)]
        struct Minimal;
        impl Durable for Minimal {
            fn begin(&mut self) -> std::io::Result<()> { any() }
            fn commit(&mut self, _: &[u8]) -> std::io::Result<()> { any() }
            fn position(&mut self) -> std::io::Result<Option<Vec<u8>>> { any() }
        }
        let _ = Minimal;
        let _: &dyn Durable = &Minimal;
    }
    calls!(Durable {
        fn begin<X: Durable>(a: &mut X) -> std::io::Result<()> { X::begin(a) }
        fn commit<X: Durable>(a: &mut X, b: &[u8]) -> std::io::Result<()> { X::commit(a, b) }
        fn position<X: Durable>(a: &mut X) -> std::io::Result<Option<Vec<u8>>> { X::position(a) }
    });

    variants!(Error {
        Failed { group: u64, why: String },
        Forgotten { group: u64 },
        Invalid { what: String },
        NoAnswer { group: u64, why: String },
        Refused { group: u64, why: String },
        Removed { group: u64 },
        Stopped { group: u64 },
        Storage { 0: seawall::raft::NodeError },
        Unavailable { group: u64, why: String },
        Undecided { group: u64, why: String },
    });
    values!(Error { had_no_effect: fn(&Error) -> bool, is_transient: fn(&Error) -> bool });
    bounds!(Error: Send, Sync, Unpin);
    implements! { Error:
        Clone, From<seawall::raft::Error>, From<seawall::raft::NodeError>, std::error::Error, Debug, Display
    }

    values!(Host { id: fn(&Host) -> u64 });
    calls!(Host {
        async fn create<M: StateMachine>(a: &Host, b: u64, c: impl IntoIterator<Item = u64>, d: M) -> Result<Replica<M>, Error> {
            Host::create::<M>(a, b, c, d).await
        }
        async fn join<M: StateMachine>(a: &Host, b: u64, c: M) -> Result<Replica<M>, Error> {
            Host::join::<M>(a, b, c).await
        }
        async fn open<M: StateMachine>(a: &Host, b: u64, c: M) -> Result<Replica<M>, Error> {
            Host::open::<M>(a, b, c).await
        }
        fn set_address(a: &Host, b: u64, c: impl Into<String>) { Host::set_address(a, b, c) }
        async fn shutdown(a: Host) { Host::shutdown(a).await }
        async fn start(a: seawall::raft::RaftLog, b: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Result<Host, Error> {
            Host::start(a, b).await
        }
    });
    compiles! {
        fn create<M: StateMachine>(a: &Host, b: u64, c: Vec<u64>, d: M) -> impl Send {
            Host::create::<M>(a, b, c, d)
        }
        fn join<M: StateMachine>(a: &Host, b: u64, c: M) -> impl Send {
            Host::join::<M>(a, b, c)
        }
        fn open<M: StateMachine>(a: &Host, b: u64, c: M) -> impl Send {
            Host::open::<M>(a, b, c)
        }
        fn shutdown(a: Host) -> impl Send { Host::shutdown(a) }
        fn start(a: seawall::raft::RaftLog, b: Vec<(u64, String)>) -> impl Send { Host::start(a, b) }
    }
    bounds!(Host: Send, Sync, Unpin);
    implements!(Host: Clone, Debug);

    values!(HostOptions {
        drivers: fn(HostOptions, usize) -> HostOptions,
        largest_command: fn(HostOptions, u64) -> HostOptions,
        new: fn() -> HostOptions,
        snapshot_every: fn(HostOptions, u64) -> HostOptions,
        tick: fn(HostOptions, Duration) -> HostOptions,
        timeout: fn(HostOptions, Duration) -> HostOptions,
    });
    calls!(HostOptions {
        async fn start(a: HostOptions, b: seawall::raft::RaftLog, c: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Result<Host, Error> {
            HostOptions::start(a, b, c).await
        }
        fn transport(a: HostOptions, b: impl Transport) -> HostOptions {
            HostOptions::transport(a, b)
        }
    });
    compiles! {
        fn start(a: HostOptions, b: seawall::raft::RaftLog, c: Vec<(u64, String)>) -> impl Send {
            HostOptions::start(a, b, c)
        }
    }
    bounds!(HostOptions: Send, Sync, Unpin);
    implements!(HostOptions: Default, Debug);

    fields!(InMemory as InMemory<u8, u8, u8> { state: u8 });
    calls!(InMemory {
        fn new<S, C, A>(a: S, b: fn(&mut S, C) -> A) -> InMemory<S, C, A> {
            InMemory::new(a, b)
        }
    });
    compiles! { fn check<S: Send + Sync, C: Send + Sync, A: Send + Sync>(a: InMemory<S, C, A>) -> impl Send + Sync { a } }
    generic_impls!(InMemory {
        [S: Clone, C: Clone, A: Clone] InMemory<S, C, A>: Clone;
        [S: Sync + Data, C: Data, A: Data] InMemory<S, C, A>: StateMachine<Answer = A, Command = C>;
        [S: Debug, C, A] InMemory<S, C, A>: Debug;
    });

    {
        #[derive(serde::Serialize, serde::Deserialize)]
        struct Minimal;
        impl Json for Minimal {}
        let _ = Minimal;
    }

    fields!(MemberStatus {
        address: Option<String>,
        id: u64,
        is_active: Option<bool>,
        lacks: Option<u64>,
        state: Option<seawall::raft::PeerState>,
        trouble: Option<String>,
        votes: bool,
    });
    bounds!(MemberStatus: Send, Sync, Unpin);
    implements!(MemberStatus: Clone, PartialEq, serde::Serialize, Debug);

    calls!(Proposal {
        async fn answer<M: StateMachine>(a: &mut Proposal<M>) -> Result<M::Answer, Error> {
            Proposal::answer(a).await
        }
    });
    compiles! {
        fn answer<M: StateMachine>(a: &mut Proposal<M>) -> impl Send {
            Proposal::answer(a)
        }
    }
    compiles! { fn check<M: StateMachine>(a: Proposal<M>) -> impl Send + Sync { a } }
    generic_impls!(Proposal {
        [M: StateMachine] Proposal<M>: Debug;
    });

    calls!(Replica {
        async fn add_learner<M: StateMachine>(a: &Replica<M>, b: u64) -> Result<(), Error> {
            Replica::add_learner(a, b).await
        }
        async fn ended<M: StateMachine>(a: &Replica<M>) -> Error {
            Replica::ended(a).await
        }
        fn is_leader<M: StateMachine>(a: &Replica<M>) -> bool {
            Replica::is_leader(a)
        }
        async fn promote<M: StateMachine>(a: &Replica<M>, b: u64) -> Result<(), Error> {
            Replica::promote(a, b).await
        }
        async fn propose<M: StateMachine>(a: &Replica<M>, b: M::Command) -> Result<M::Answer, Error> {
            Replica::propose(a, b).await
        }
        async fn read<M: StateMachine, T>(a: &Replica<M>, b: impl FnOnce(&M) -> T) -> Result<T, Error> {
            Replica::read::<T>(a, b).await
        }
        async fn read_within<M: StateMachine, T>(a: &Replica<M>, b: Duration, c: impl FnOnce(&M) -> T) -> Result<T, Error> {
            Replica::read_within::<T>(a, b, c).await
        }
        async fn remove<M: StateMachine>(a: &Replica<M>, b: u64) -> Result<(), Error> {
            Replica::remove(a, b).await
        }
        async fn status<M: StateMachine>(a: &Replica<M>) -> Result<Status, Error> {
            Replica::status(a).await
        }
        fn submit<M: StateMachine>(a: &Replica<M>, b: M::Command) -> Result<Proposal<M>, Error> {
            Replica::submit(a, b)
        }
        async fn transfer_leader<M: StateMachine>(a: &Replica<M>, b: u64) -> Result<(), Error> {
            Replica::transfer_leader(a, b).await
        }
        fn watch<M: StateMachine>(a: &Replica<M>) -> tokio::sync::watch::Receiver<View> {
            Replica::watch(a)
        }
        fn within<M: StateMachine>(a: &Replica<M>, b: Duration) -> Replica<M> {
            Replica::within(a, b)
        }
    });
    compiles! {
        fn add_learner<M: StateMachine>(a: &Replica<M>, b: u64) -> impl Send {
            Replica::add_learner(a, b)
        }
        fn ended<M: StateMachine>(a: &Replica<M>) -> impl Send {
            Replica::ended(a)
        }
        fn promote<M: StateMachine>(a: &Replica<M>, b: u64) -> impl Send {
            Replica::promote(a, b)
        }
        fn propose<M: StateMachine>(a: &Replica<M>, b: M::Command) -> impl Send {
            Replica::propose(a, b)
        }
        fn read<M: StateMachine, T: Send>(a: &Replica<M>, b: impl Send + FnOnce(&M) -> T) -> impl Send {
            Replica::read::<T>(a, b)
        }
        fn read_within<M: StateMachine, T: Send>(a: &Replica<M>, b: Duration, c: impl Send + FnOnce(&M) -> T) -> impl Send {
            Replica::read_within::<T>(a, b, c)
        }
        fn remove<M: StateMachine>(a: &Replica<M>, b: u64) -> impl Send {
            Replica::remove(a, b)
        }
        fn status<M: StateMachine>(a: &Replica<M>) -> impl Send {
            Replica::status(a)
        }
        fn transfer_leader<M: StateMachine>(a: &Replica<M>, b: u64) -> impl Send {
            Replica::transfer_leader(a, b)
        }
    }
    compiles! { fn check<M: Send + Sync>(a: Replica<M>) -> impl Send + Sync { a } }
    generic_impls!(Replica {
        [M] Replica<M>: Clone;
        [M] Replica<M>: Debug;
    });

    {
        #[derive(Debug)]
        struct Minimal;
        impl StateMachine for Minimal {
            type Answer = u64;
            type Command = u64;
            fn apply(&mut self, _: Self::Command) -> Self::Answer { any() }
            fn load(&mut self, _: &mut dyn std::io::Read) -> std::io::Result<()> { any() }
            fn save(&self, _: &mut dyn std::io::Write) -> std::io::Result<()> { any() }
        }
        #[derive(Debug)]
        struct Complete;
        impl StateMachine for Complete {
            type Answer = u64;
            type Command = u64;
            fn apply(&mut self, _: Self::Command) -> Self::Answer { any() }
            fn durable(&mut self) -> Option<&mut dyn Durable> { any() }
            fn load(&mut self, _: &mut dyn std::io::Read) -> std::io::Result<()> { any() }
            fn save(&self, _: &mut dyn std::io::Write) -> std::io::Result<()> { any() }
        }
        let _ = (Minimal, Complete);
    }
    calls!(StateMachine {
        fn Answer<X: StateMachine>(a: X::Answer) -> impl Data { a }
        fn Command<X: StateMachine>(a: X::Command) -> impl Data { a }
        fn apply<X: StateMachine>(a: &mut X, b: X::Command) -> X::Answer { X::apply(a, b) }
        fn durable<X: StateMachine>(a: &mut X) -> Option<&mut dyn Durable> {
            X::durable(a)
        }
        fn load<X: StateMachine>(a: &mut X, b: &mut dyn std::io::Read) -> std::io::Result<()> {
            X::load(a, b)
        }
        fn save<X: StateMachine>(a: &X, b: &mut dyn std::io::Write) -> std::io::Result<()> { X::save(a, b) }
    });

    fields!(Status {
        group: u64,
        id: u64,
        leader: Option<u64>,
        members: Vec<MemberStatus>,
        node: seawall::raft::NodeStatus,
        since: Duration,
        snapshots_received: u64,
        troubles: Vec<String>,
        unapplied: u64,
        uncommitted: u64,
        why_no_leader: Option<String>,
    });
    bounds!(Status: Send, Sync, Unpin);
    implements!(Status: Clone, PartialEq, serde::Serialize, Debug, Display);

    values!(Tcp { local_addr: fn(&Tcp) -> std::io::Result<std::net::SocketAddr> });
    calls!(Tcp {
        async fn listen(a: impl tokio::net::ToSocketAddrs) -> std::io::Result<Tcp> {
            Tcp::listen(a).await
        }
    });
    compiles! {
        fn listen(a: impl Send + tokio::net::ToSocketAddrs) -> impl Send { Tcp::listen(a) }
    }
    bounds!(Tcp: Send, Sync, Unpin);
    implements!(Tcp: Transport<Stream = tokio::net::TcpStream>, Debug);

    {
        #[derive(Debug)]
        struct Minimal;
        impl Transport for Minimal {
            type Stream = tokio::net::TcpStream;
            async fn accept(&self) -> std::io::Result<Self::Stream> { any() }
            async fn connect(&self, _: &str) -> std::io::Result<Self::Stream> { any() }
        }
        let _ = Minimal;
    }
    calls!(Transport {
        fn Stream<X: Transport>(a: X::Stream) -> impl Send + Unpin + tokio::io::AsyncRead + tokio::io::AsyncWrite + 'static {
            a
        }
        fn accept<X: Transport>(a: &X) -> impl Future<Output = std::io::Result<X::Stream>> + Send {
            X::accept(a)
        }
        fn connect<X: Transport>(a: &X, b: &str) -> impl Future<Output = std::io::Result<X::Stream>> + Send {
            X::connect(a, b)
        }
    });

    fields!(View { leader: Option<u64>, learners: Vec<u64>, voters: Vec<u64> });
    bounds!(View: Send, Sync, Unpin);
    implements!(View: Clone, Default, Eq, PartialEq, serde::Serialize, Debug);
}
