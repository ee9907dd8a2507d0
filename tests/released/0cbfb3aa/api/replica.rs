//! Type-checks the items that `seawall-replica` gained. Each future must stay `Send`.

use seawall_replica::{Error, Host, HostOptions, Status, Stream};

/// The future of a call that can fail.
trait Call<T>: Future<Output = Result<T, Error>> + Send {}
impl<T, F: Future<Output = Result<T, Error>> + Send> Call<T> for F {}

#[rustfmt::skip]
fn items() {
    values!(HostOptions {
        require_init: fn(HostOptions, bool) -> HostOptions,
    });
    fields!(Status {
        awaits_init: bool,
        awaits_recovery: bool,
    });
    compiles! {
        fn init(a: &Host, b: u64, c: impl IntoIterator<Item = u64> + Send) -> impl Call<bool> {
            a.init(b, c)
        }
        fn id(a: &Stream) -> impl Call<u64> {
            a.id()
        }
    }
}
