//! The procedures of the manual that recover hosts of `seawall-replica`.

use std::sync::Arc;

use seawall_archive::{Archiver, Directory};
use seawall_replica::HostOptions;

use crate::cluster::Cluster;
use crate::page_support::Page;
use crate::raft_archives::first_restore_point;
use crate::tool_support::{seawall, text};

const COMMAND: &str = "written before the failure";

/// Hosts 1 to 3 with groups 1 to 6, and host 4 without any. Hosts 1 to 3 have `COMMAND`.
fn found(configure: impl Fn(HostOptions) -> HostOptions) -> Cluster {
    let cluster = Cluster::with(configure, &[]);
    cluster.run("init 1 2 3 4 5 6 --voters 1,2,3", 0);
    cluster.run("status --wait 60", 0);
    cluster.propose(5, COMMAND);
    cluster.run("status --wait 60", 0);
    cluster
}

impl Cluster {
    fn page(&self, name: &str) -> Page {
        let mut page = Page::read(name, self.dir.path());
        self.select(&mut page, &[1, 2, 3]);
        page
    }

    /// Sets the page's `SEAWALL_ENDPOINTS` to these hosts.
    fn select(&self, page: &mut Page, hosts: &[usize]) {
        let endpoints: Vec<&str> = hosts.iter().map(|id| self.endpoints[id - 1].as_str()).collect();
        page.endpoints = endpoints.join(",");
    }

    fn destroy(&mut self, id: u64) {
        self.stop(id);
        std::fs::remove_dir_all(self.log_dir(id)).unwrap();
    }

    /// Restarts a host whose superblock is lost, so that it rebuilds its log.
    fn start_with_corrupt_log(&mut self, id: u64) {
        std::fs::write(self.log_dir(id).join("superblock"), [7; 8192]).unwrap();
        self.launch(id);
        assert!(self.log_dir(id).join("corrupt-1").exists());
    }

    /// Checks that a host's group 5 has applied all that it had on host 1 before the failure.
    #[track_caller]
    fn assert_applied(&self, host: u64, index: u64) {
        assert!(self.applied(host, 5) >= index);
    }
}

#[test]
fn a_host_loses_its_disk_and_then_its_machine() {
    let mut cluster = found(|options| options);
    let index = cluster.applied(1, 5);
    let mut page = cluster.page("recover/lost-data.md#A host has lost its disk");
    cluster.destroy(3);
    page.poll(3);
    cluster.launch(3);
    page.run(0);
    cluster.assert_applied(3, index);

    cluster.destroy(3);
    let mut page = cluster.page("operate/cluster-hosts.md#Replacing a host");
    cluster.select(&mut page, &[1, 2, 3, 4]);
    cluster.await_degraded("status", "0 without a leader");
    let endpoints = [0, 1, 3].map(|at| cluster.endpoints[at].as_str()).join(",");
    let init =
        || seawall(&["cluster", "init", "7", "--voters", "1,2", "--timeout", "2", "--endpoints", &endpoints]);
    let refused = init();
    assert!(!refused.status.success() && text(&refused).contains("host 3 "), "{}", text(&refused));
    page.run(0);
    cluster.select(&mut page, &[1, 2, 4]);
    page.run(0);
    cluster.assert_applied(4, index);
    // The replaced host is still in the address lists.
    assert!((0..10).any(|_| init().status.success()), "{}", text(&init()));
}

#[test]
fn one_survivor_grows_back_to_three_hosts() {
    let mut cluster = found(|options| options);
    let index = cluster.applied(1, 5);
    let mut page = cluster.page("recover/lost-quorum.md");
    cluster.destroy(2);
    cluster.destroy(3);
    cluster.stop(1);
    page.run(0);
    page.run(0);
    cluster.launch(1);
    cluster.launch(5);
    cluster.select(&mut page, &[1, 4, 5]);
    page.poll(3);
    page.run(0);
    page.run(0);
    cluster.assert_applied(5, index);
}

/// Each of four hosts lacks one of the four groups.
#[test]
fn a_cluster_is_restored_from_backups_and_archives() {
    let mut cluster = Cluster::with(|options| options, &[]);
    for (group, voters) in (1..).zip(["1,2,3", "2,3,4", "1,3,4", "1,2,4"]) {
        cluster.run(&format!("init {group} --voters {voters}"), 0);
    }
    cluster.run("status --wait 60", 0);
    let mut page = cluster.page("recover/restore.md#A whole cluster");
    cluster.select(&mut page, &[1, 2, 3, 4]);
    let replica = |cluster: &Cluster, host, group| cluster.hosts[&host].1.get(group).unwrap();
    // Only the later copies have the later commands.
    let mut archivers = Vec::new();
    for id in 1..=4 {
        cluster.runtime.block_on(replica(&cluster, 4, 2).propose(format!("k{id}"))).unwrap();
        cluster.runtime.block_on(replica(&cluster, 4, 2).read(|_| ())).unwrap();
        let log = cluster.hosts[&id].0.log().unwrap();
        log.backup(page.path(&format!("/backup/host-{id}"))).unwrap();
        let store = Directory::open(page.path(&format!("/mnt/archive/{id}"))).unwrap();
        archivers.push(Archiver::new(&log, Arc::new(store)));
    }
    for archiver in &mut archivers {
        archiver.save().unwrap();
    }
    let at = first_restore_point(&page.path("/mnt/archive/4"));
    page.substitute("2026-12-21 03:00:00", &at);
    std::thread::sleep(std::time::Duration::from_millis(1100));
    cluster.runtime.block_on(replica(&cluster, 4, 2).propose("k, too late".to_owned())).unwrap();
    for mut archiver in archivers {
        archiver.save().unwrap();
    }
    let restore = |cluster: &Cluster, id: u64, copies: &str, options: &[&str]| {
        let copies = [1, 2, 3, 4].map(|id| cluster.dir.path().join(format!("{copies}{id}")));
        let dir = cluster.log_dir(id);
        let id = id.to_string();
        let mut args = vec!["restore", dir.to_str().unwrap(), "--host", &id, "--from"];
        args.extend(copies.iter().map(|copy| copy.to_str().unwrap()));
        let output = seawall(&[&args, options].concat());
        assert!(output.status.success(), "{}", text(&output));
    };
    let check = |cluster: &Cluster| {
        for host in 2..=4 {
            let state = cluster.runtime.block_on(replica(cluster, host, 2).read(|echo| echo.state.clone()));
            assert_eq!(state.unwrap(), "k1k2k3k4", "host {host}");
        }
    };

    (1..=4).for_each(|id| cluster.destroy(id));
    page.run(0);
    (2..=4).for_each(|id| restore(&cluster, id, "backup/host-", &[]));
    (1..=4).for_each(|id| cluster.launch(id));
    page.run(0);
    check(&cluster);

    (1..=4).for_each(|id| cluster.destroy(id));
    page.run(0);
    page.run(2);
    [1, 3, 4].into_iter().for_each(|id| restore(&cluster, id, "mnt/archive/", &["--at", &at]));
    (1..=4).for_each(|id| cluster.launch(id));
    cluster.run("status --wait 60", 0);
    check(&cluster);
}

#[test]
fn one_host_rebuilds_its_log() {
    let mut cluster = found(|options| options);
    let index = cluster.applied(1, 5);
    cluster.stop(3);
    cluster.start_with_corrupt_log(3);
    cluster.page("recover/corrupt-host.md#The log does not open").run(0);
    cluster.assert_applied(3, index);
}

#[test]
fn a_majority_puts_its_logs_back() {
    let mut cluster = found(|options| options);
    let index = cluster.applied(1, 5);
    (1..=3).for_each(|id| cluster.stop(id));
    let mut pages = [1, 2].map(|id| {
        cluster.start_with_corrupt_log(id);
        cluster.stop(id);
        let mut page = cluster.page("recover/corrupt-host.md#A majority has set its logs aside");
        page.substitute("node-1", &format!("node-{id}"));
        page.run(0);
        page.run(0);
        page.run(0);
        page
    });
    (1..=3).for_each(|id| cluster.launch(id));
    pages.iter_mut().for_each(|page| page.run(0));
    cluster.assert_applied(2, index);
}

/// Three procedures, on a group that is healthy. The tests of `seawall-replica` have the
/// faults themselves.
#[test]
fn a_replica_is_backed_up_reset_and_moved() {
    let root = tempfile::TempDir::new().unwrap();
    let cluster = found(|options| options.backup_dir(root.path().join("backup")));
    let mut page = Page::read("recover/diverged-member.md#Two groups with one id", root.path());
    cluster.select(&mut page, &[1, 2, 3]);
    page.run(0);
    page.run(0);
    let backup = page.path("/backup/before-reset/host-3");
    assert!(
        text(&seawall(&["dump", backup.to_str().unwrap(), "--group", "5", "--replica"])).contains(COMMAND)
    );

    let host = &cluster.hosts[&3].0;
    cluster.runtime.block_on(host.delete_group(5)).unwrap();
    let _replica = cluster.runtime.block_on(host.open(5, crate::cluster::echo(5))).unwrap();
    cluster.page("recover/failed-replica.md").run(0);

    let mut page = cluster.page("recover/diverged-member.md#Replacing the member");
    cluster.select(&mut page, &[1, 2, 3, 4]);
    page.run(0);
}
