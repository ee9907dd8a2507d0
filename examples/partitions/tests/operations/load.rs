//! Clients that append to all partitions, and remember what was acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

const CLIENTS: u64 = 4;

/// Like [`http_once`], and follows a redirect.
pub fn http(host: &str, request: &str, body: &str) -> Option<(u16, String)> {
    match http_once(host, request, body)? {
        (307, url) => http_once(url.strip_prefix("http://")?.split('/').next()?, request, body),
        response => Some(response),
    }
}

/// The status and the body of the response, or the URL of a redirect; `None` if the connection
/// fails.
pub fn http_once(host: &str, request: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(host).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(30))).ok()?;
    let request = format!("{request} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let url = head.lines().find_map(|line| line.strip_prefix("location: "));
    Some((head.split(' ').nth(1)?.parse().ok()?, url.unwrap_or(body).to_owned()))
}

struct Acknowledged {
    partition: u64,
    offset: usize,
    message: String,
    began: Instant,
    latency: Duration,
}

struct Phase {
    name: &'static str,
    time: Range<Instant>,
}

pub struct Load {
    phases: Vec<Phase>,
    hosts: Vec<String>,
    partitions: u64,
    is_over: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Vec<Acknowledged>>>,
}

/// Sends each message to the hosts in turn until one acknowledges it.
fn produce(client: u64, hosts: &[String], partitions: u64, is_over: &AtomicBool) -> Vec<Acknowledged> {
    let mut acknowledged = Vec::new();
    let mut producers = BTreeMap::new();
    let mut began = Instant::now();
    for host in hosts.iter().cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let count = acknowledged.len() as u64;
        let partition = 1 + (client * partitions / CLIENTS + count) % partitions;
        let Some(producer) = producers.get(&partition) else {
            match http(host, &format!("PUT /{partition}"), "") {
                Some((200, producer)) => _ = producers.insert(partition, producer),
                _ => sleep(Duration::from_millis(5)),
            }
            continue;
        };
        let message = format!("{client}-{count}");
        let sequence = count / partitions;
        let response =
            http(host, &format!("POST /{partition}?producer={producer}&sequence={sequence}"), &message);
        let latency = began.elapsed();
        sleep(Duration::from_millis(5));
        if let Some((200, offset)) = response {
            acknowledged.push(Acknowledged {
                partition,
                offset: offset.parse().unwrap(),
                message,
                began,
                latency,
            });
            began = Instant::now();
        }
    }
    acknowledged
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

impl Load {
    pub fn start(hosts: Vec<String>, partitions: u64) -> Load {
        let is_over = Arc::new(AtomicBool::new(false));
        let client = |client| {
            let hosts = hosts.clone();
            let is_over = Arc::clone(&is_over);
            spawn(move || produce(client, &hosts, partitions, &is_over))
        };
        Load { clients: (0..CLIENTS).map(client).collect(), hosts, partitions, is_over, phases: Vec::new() }
    }

    /// Names the time since `began`, whose latencies are then reported separately.
    pub fn end_phase(&mut self, name: &'static str, began: Instant) {
        self.phases.push(Phase { name, time: began..Instant::now() });
    }

    /// Asserts that three replicas of each partition have every acknowledged message, once.
    pub fn check_nothing_is_lost(mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        let mut by_partition = BTreeMap::<u64, Vec<Acknowledged>>::new();
        let all: Vec<_> = self.clients.drain(..).flat_map(|client| client.join().unwrap()).collect();
        print_latencies("in all", all.iter());
        for Phase { name, time } in &self.phases {
            print_latencies(name, all.iter().filter(|acknowledged| time.contains(&acknowledged.began)));
        }
        for acknowledged in all {
            by_partition.entry(acknowledged.partition).or_default().push(acknowledged);
        }
        assert_eq!(by_partition.len() as u64, self.partitions, "the load has missed partitions");
        for (partition, acknowledged) in by_partition {
            let responses =
                self.hosts.iter().filter_map(|host| http_once(host, &format!("GET /{partition}"), ""));
            let copies: Vec<_> = responses.filter(|(status, _)| *status == 200).collect();
            assert_eq!(copies.len(), 3, "partition {partition}");
            for (_, copy) in copies {
                let messages: Vec<String> = serde_json::from_str(&copy).unwrap();
                assert_eq!(BTreeSet::from_iter(&messages).len(), messages.len(), "partition {partition}");
                for Acknowledged { offset, message, .. } in &acknowledged {
                    assert_eq!(messages.get(*offset), Some(message), "partition {partition}");
                }
            }
        }
    }
}

fn print_latencies<'a>(when: &str, acknowledged: impl Iterator<Item = &'a Acknowledged>) {
    let mut latencies: Vec<_> = acknowledged.map(|acknowledged| acknowledged.latency).collect();
    assert!(!latencies.is_empty(), "no message was acknowledged {when}");
    latencies.sort();
    let [median, p99, most] = [50, 99, 100].map(|percent| latencies[(latencies.len() - 1) * percent / 100]);
    println!("{when}: {} messages; median {median:.0?}, p99 {p99:.0?}, most {most:.0?}", latencies.len());
}
