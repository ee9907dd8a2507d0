//! Type-checks the items that `seawall-replica` gained.

#[rustfmt::skip]
pub fn check() {
    names!(seawall_replica {
        Host, HostOptions, MemberStatus, Replica, SnapshotView, StateMachine, Status, Tls, Transport,
        View,
    });

    calls!(Host {
        async fn delete_group(a: &Host, b: u64) -> Result<(), seawall_replica::Error> {
            Host::delete_group(a, b).await
        }
        async fn stop_group(a: &Host, b: u64) {
            Host::stop_group(a, b).await
        }
    });
    compiles! {
        fn delete_group(a: &Host, b: u64) -> impl Send {
            Host::delete_group(a, b)
        }
        fn stop_group(a: &Host, b: u64) -> impl Send {
            Host::stop_group(a, b)
        }
    }

    values!(HostOptions {
        application_version: fn(HostOptions, u32) -> HostOptions,
        digest_interval: fn(HostOptions, std::time::Duration) -> HostOptions,
        max_backlog: fn(HostOptions, std::time::Duration) -> HostOptions,
        max_pending_bytes: fn(HostOptions, u64) -> HostOptions,
        max_protocol: fn(HostOptions, u8) -> HostOptions,
        scrub: fn(HostOptions, u64, std::time::Duration) -> HostOptions,
        skip_command: fn(HostOptions, u64, u64) -> HostOptions,
        tls: fn(HostOptions, Tls) -> HostOptions,
    });
    calls!(HostOptions {
        fn cluster_name(a: HostOptions, b: impl Into<String>) -> HostOptions {
            HostOptions::cluster_name(a, b)
        }
    });

    fields!(MemberStatus {
        application_version: Option<u32>,
        apply_lag: Option<std::time::Duration>,
        diverged_at: Option<u64>,
        protocol: Option<u8>,
    });

    calls!(Replica {
        fn forced<M>(a: &Replica<M>) -> Replica<M>
        where
            M: StateMachine,
        {
            Replica::forced(a)
        }
        async fn set_address<M>(a: &Replica<M>, b: u64, c: impl Into<String>) -> Result<(), seawall_replica::Error>
        where
            M: StateMachine,
        {
            Replica::set_address(a, b, c).await
        }
    });
    compiles! {
        fn set_address<M>(a: &Replica<M>, b: u64, c: String) -> impl Send
        where
            M: StateMachine,
        {
            Replica::set_address(a, b, c)
        }
    }

    bounds!(SnapshotView: Send, Unpin);
    values!(SnapshotView {
        save: fn(SnapshotView, &mut dyn std::io::Write) -> std::io::Result<()>,
    });
    calls!(SnapshotView {
        fn new(a: impl FnOnce(&mut dyn std::io::Write) -> std::io::Result<()> + Send + 'static) -> SnapshotView {
            SnapshotView::new(a)
        }
    });
    implements!(SnapshotView: std::fmt::Debug);

    calls!(StateMachine {
        fn apply_at<X: StateMachine>(a: &mut X, b: u64, c: X::Command) -> X::Answer {
            X::apply_at(a, b, c)
        }
        fn digest<X: StateMachine>(a: &X) -> Option<u64> {
            X::digest(a)
        }
        fn required_version<X: StateMachine>(a: &X::Command) -> u32 {
            X::required_version(a)
        }
        fn snapshot_version<X: StateMachine>(a: &X) -> u32 {
            X::snapshot_version(a)
        }
        fn snapshot_view<X: StateMachine>(a: &X) -> std::io::Result<Option<SnapshotView>> {
            X::snapshot_view(a)
        }
    });

    fields!(Status {
        cluster_id: Option<String>,
        is_quiescent: bool,
        lowest_version: u32,
    });

    bounds!(Tls: Send, Sync, Unpin);
    values!(Tls {
        from_pem: fn(&[u8], &[u8], &[u8]) -> Result<Tls, seawall_replica::Error>,
    });
    implements!(Tls: Clone, std::fmt::Debug);

    calls!(Transport {
        fn remote_address<X: Transport>(a: &X, b: &X::Stream) -> Option<String> {
            X::remote_address(a, b)
        }
    });

    fields!(View {
        lowest_version: u32,
    });
}
