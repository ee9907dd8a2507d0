//! A driver's inbox: a channel that carries batches of events, up to a total number of events.
//!
//! A connection hands over the frames of one read together, so the cost of crossing to the driver's
//! task does not grow with the groups.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The capacity of an inbox, in events. Senders wait when it is full.
const INBOX_CAPACITY: u32 = 4096;

/// The most events that a connection collects before it hands them over.
const EVENTS_PER_BATCH: usize = 128;

pub(crate) type Inbox<T> = mpsc::UnboundedReceiver<EventBatch<T>>;

pub(crate) struct EventBatch<T> {
    pub(crate) events: Vec<T>,
    _space: OwnedSemaphorePermit,
}

pub(crate) struct InboxSender<T> {
    batches: mpsc::UnboundedSender<EventBatch<T>>,
    space: Arc<Semaphore>,
}

pub(crate) fn inbox<T>() -> (InboxSender<T>, Inbox<T>) {
    let (batches, inbox) = mpsc::unbounded_channel();
    (InboxSender { batches, space: Arc::new(Semaphore::new(INBOX_CAPACITY as usize)) }, inbox)
}

impl<T> Clone for InboxSender<T> {
    fn clone(&self) -> Self {
        InboxSender { batches: self.batches.clone(), space: Arc::clone(&self.space) }
    }
}

fn space_for<T>(events: &[T]) -> u32 {
    u32::try_from(events.len()).unwrap_or(INBOX_CAPACITY).min(INBOX_CAPACITY)
}

impl<T> InboxSender<T> {
    /// Waits for space. The events are dropped if the driver has stopped.
    pub(crate) async fn send(&self, events: Vec<T>) {
        let count = space_for(&events);
        // tokio makes a task yield after 128 calls that can wait. On a busy runtime, a connection
        // would then deliver fewer heartbeats than many drivers produce, and never catch up.
        let space = match Arc::clone(&self.space).try_acquire_many_owned(count) {
            Ok(space) => Ok(space),
            Err(_) => Arc::clone(&self.space).acquire_many_owned(count).await,
        };
        if let Ok(space) = space {
            drop(self.batches.send(EventBatch { events, _space: space }));
        }
    }

    /// Drops the events if the inbox is full.
    pub(crate) fn try_send(&self, events: Vec<T>) {
        if let Ok(space) = Arc::clone(&self.space).try_acquire_many_owned(space_for(&events)) {
            drop(self.batches.send(EventBatch { events, _space: space }));
        }
    }
}

/// The events that a connection has collected for each driver.
pub(crate) struct Batches<T> {
    by_driver: Vec<Collected<T>>,
    count: usize,
}

struct Collected<T> {
    driver: InboxSender<T>,
    /// Has no capacity between two reads, so that an idle connection keeps no memory.
    events: Vec<T>,
    /// The size of the last batch. The next read is likely to bring as many events.
    last_count: usize,
}

impl<T> Default for Batches<T> {
    fn default() -> Self {
        Batches { by_driver: Vec::new(), count: 0 }
    }
}

impl<T> Batches<T> {
    pub(super) fn push(&mut self, driver: &InboxSender<T>, event: T) {
        self.count += 1;
        match self.by_driver.iter_mut().find(|known| known.driver.batches.same_channel(&driver.batches)) {
            Some(Collected { events, last_count, .. }) => {
                if events.is_empty() {
                    events.reserve_exact(*last_count);
                }
                events.push(event);
            }
            None => {
                self.by_driver.push(Collected { driver: driver.clone(), events: vec![event], last_count: 0 })
            }
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.count >= EVENTS_PER_BATCH
    }

    /// Hands the events over. Waits if a driver is behind, which slows the peer down.
    pub(crate) async fn flush(&mut self) {
        self.count = 0;
        for Collected { driver, events, last_count } in &mut self.by_driver {
            if !events.is_empty() {
                *last_count = events.len();
                driver.send(std::mem::take(events)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn each_driver_gets_its_events_of_a_read_in_one_batch() {
        let mut drivers = [inbox(), inbox()];
        let mut batches = Batches::default();
        for event in 0..6 {
            batches.push(&drivers[event % 2].0, event);
        }
        batches.flush().await;
        batches.flush().await;
        assert_eq!(drivers[0].1.try_recv().unwrap().events, [0, 2, 4]);
        assert_eq!(drivers[1].1.try_recv().unwrap().events, [1, 3, 5]);
        assert!(drivers.iter().all(|(_, inbox)| inbox.is_empty()));
    }

    #[tokio::test]
    async fn a_connection_fills_the_inboxes_before_it_yields() {
        let drivers: Vec<_> = (0..16).map(|_| inbox()).collect();
        let other_task = tokio::spawn(async {});
        let mut batches = Batches::default();
        for (count, (driver, _)) in drivers.iter().cycle().take(16 * INBOX_CAPACITY as usize).enumerate() {
            assert!(!other_task.is_finished(), "it has yielded after {count} events");
            batches.push(driver, ());
            if batches.is_full() {
                batches.flush().await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_inbox_blocks_its_senders_until_the_driver_proceeds_or_stops() {
        let (sender, mut inbox) = inbox();
        let soon = Duration::from_secs(1);
        sender.send(vec![0; INBOX_CAPACITY as usize]).await;
        sender.try_send(vec![1]);
        assert!(timeout(soon, sender.send(vec![2])).await.is_err());
        drop(inbox.try_recv());
        assert!(inbox.is_empty());
        timeout(soon, sender.send(vec![3; INBOX_CAPACITY as usize])).await.unwrap();
        drop(inbox);
        timeout(soon, sender.send(vec![4])).await.unwrap();
    }
}
