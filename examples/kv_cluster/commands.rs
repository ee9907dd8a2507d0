//! The client's commands.

use std::collections::BTreeMap;
use std::fs;
use std::io::{IsTerminal as _, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use seawall_example_kv::Fallible;
use seawall_example_kv::client::Client;

use crate::args::ClientArgs;
use crate::node::GROUPS;

/// `kv_cluster client ...`
pub(crate) fn run(args: &ClientArgs) -> Fallible<()> {
    let nodes: BTreeMap<u64, SocketAddr> = (1..).zip(args.nodes.iter().copied()).collect();
    let mut client = Client::new(&nodes);
    match args.words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["status"] => {
            let reports: Vec<_> = nodes.keys().filter_map(|id| client.status(*id).ok()).collect();
            println!("{}", seawall_example_kv::report::table(&reports, crate::node::name_of));
        }
        ["get", key] => match client.get(1, key)? {
            Some(value) => {
                let mut out = std::io::stdout();
                out.write_all(&value)?;
                // Add a newline only on a terminal, so that piped output is exactly the value.
                if out.is_terminal() {
                    writeln!(out)?;
                }
            }
            None => return Err(format!("{key:?} does not exist").into()),
        },
        // If the value names a file, the file's content is used.
        ["put", key, value] => {
            let value = fs::read(value).unwrap_or_else(|_| value.as_bytes().to_vec());
            client.put(1, key, &value, Duration::from_secs(30))?;
        }
        ["learner" | "voter" | "remove" | "lead", _] => {
            let order = args.words.join(" ");
            GROUPS.into_iter().try_for_each(|group| client.order(group, &order, Duration::from_secs(30)))?;
        }
        _ => return Err(crate::args::USAGE.into()),
    }
    Ok(())
}
