//! [`Stream`], the application's handle on a replicated stream.

use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use seawall::streams::Keep;

use crate::api::replica::Replica;
use crate::api::running_host::RunningHost;
use crate::application::state_machine::StateMachine;
use crate::error::Error;
use crate::mailbox::Mailbox;
use crate::stream::command::{BatchId, Cut, StreamAction, StreamAnswer, StreamCommand};
use crate::stream::feed::{StreamBounds, StreamFeed};
use crate::stream::reader::{StreamMessage, StreamReadError, StreamReader};
use crate::stream::state::StreamState;
use crate::util::random::random_id;

/// An ordered, replicated sequence of messages, from [`Replica::stream`]. Clones are handles on the
/// same replica.
///
/// Messages have the offsets 0, 1, 2 and so on, which are the same on all members. Each member
/// writes a message once, into its log, and reads it from there. Every call works on every member.
/// The manual has an introduction (`docs/service/streams.md`).
///
/// ```
/// use seawall_replica::{Error, Host, StreamState};
///
/// # async fn example(host: Host) -> Result<(), Error> {
/// let stream = host.open(1, StreamState::new()).await?.stream();
/// let offsets = stream.append(&["one", "two"]).await?;
/// let messages = stream.read(offsets.start, 1 << 20).await?;
/// assert_eq!(messages[1].payload, "two");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Stream {
    replica: Arc<dyn StreamReplica>,
    feed: Arc<StreamFeed>,
}

type PendingCall<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// A [`Replica`] without its state machine's type. The simulator's state machine wraps a stream's.
trait StreamReplica: Send + Sync {
    fn host(&self) -> &RunningHost;
    fn mailbox(&self) -> &Mailbox;
    fn within(&self, timeout: Duration) -> Arc<dyn StreamReplica>;
    fn append(&self, command: Vec<u8>) -> PendingCall<'_, StreamAnswer>;
    /// Like `append`, even while the disks are nearly full.
    fn maintain(&self, action: StreamAction) -> PendingCall<'_, StreamAnswer>;
    /// Returns when this member has applied all that is committed now.
    fn catch_up(&self) -> PendingCall<'_, ()>;
    fn history_id(&self) -> PendingCall<'_, u64>;
}

impl<M: StateMachine> StreamReplica for Replica<M> {
    fn host(&self) -> &RunningHost {
        Replica::host(self)
    }

    fn mailbox(&self) -> &Mailbox {
        Replica::mailbox(self)
    }

    fn within(&self, timeout: Duration) -> Arc<dyn StreamReplica> {
        Arc::new(Replica::within(self, timeout))
    }

    fn append(&self, command: Vec<u8>) -> PendingCall<'_, StreamAnswer> {
        Box::pin(self.propose_encoded(command))
    }

    fn maintain(&self, action: StreamAction) -> PendingCall<'_, StreamAnswer> {
        Box::pin(async move { self.freeing_space().propose_encoded(StreamCommand::new(action).head()).await })
    }

    fn catch_up(&self) -> PendingCall<'_, ()> {
        Box::pin(self.read(|_| ()))
    }

    fn history_id(&self) -> PendingCall<'_, u64> {
        Box::pin(Replica::history_id(self))
    }
}

impl Replica<StreamState> {
    /// The stream that this group is. Its calls have this handle's timeout.
    #[must_use]
    pub fn stream(&self) -> Stream {
        Stream::of(self)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("group", &self.group()).finish_non_exhaustive()
    }
}

impl Stream {
    /// The replica's state machine must contain a [`StreamState`].
    #[doc(hidden)]
    #[must_use]
    pub fn of<M: StateMachine>(replica: &Replica<M>) -> Stream {
        let feed =
            replica.stream_feed().unwrap_or_else(|| Arc::new(StreamFeed::new(StreamBounds::default())));
        Stream { replica: Arc::new(replica.clone()), feed }
    }

    /// A handle on the same stream with another timeout for each call.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Stream {
        Stream { replica: self.replica.within(timeout), feed: Arc::clone(&self.feed) }
    }

    /// Tells this sequence of messages from every other that the group has had. An offset is valid
    /// only together with the id, so let a consumer store both.
    ///
    /// The id is the same on all members, and stays across restarts and changes of the members. It
    /// changes when offsets may be used again: when the group is restored from backups, recovered
    /// by force, or deleted and founded anew. It is 0 until the group has a
    /// [cluster id](crate::Status::cluster_id), and shows a restore only if the group is
    /// [protected](crate::Status::is_protected). A group of [`Host::init`](crate::Host::init) has
    /// both from the start.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub async fn id(&self) -> Result<u64, Error> {
        self.replica.history_id().await
    }

    /// Appends a batch of messages atomically, and returns their offsets once a majority of the
    /// voters has them durably. The batch must fit into
    /// [`HostOptions::largest_command`](crate::HostOptions::largest_command).
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty batch; otherwise as [`Replica::propose`]. Appending the
    /// batch again after [`Error::Undecided`] may duplicate it; [`Stream::append_once`] avoids
    /// that.
    pub async fn append(&self, messages: &[impl AsRef<[u8]> + Sync]) -> Result<Range<u64>, Error> {
        self.append_batch(None, messages).await
    }

    /// Returns the id of a new producer, for [`Stream::append_once`] on any member. The stream
    /// remembers the 1,024 producers that have registered or appended last.
    ///
    /// # Errors
    /// As [`Replica::propose`]. The call can be repeated.
    pub async fn register_producer(&self) -> Result<u64, Error> {
        let producer = random_id();
        let capacity = self.replica.host().context().settings.limits.stream_producers;
        self.replica.maintain(StreamAction::Register { producer, capacity }).await.map(|_| producer)
    }

    /// Like [`Stream::append`], unless the batch with this id has been appended before. The call
    /// then returns its offsets, and ignores `messages`. So a producer can send a batch again, to
    /// any member, until it gets an answer.
    ///
    /// A producer numbers its batches from 0, and sends the next when it has the answer.
    ///
    /// # Errors
    /// [`Error::UnknownProducer`]; [`Error::Refused`] if a sequence number was left out;
    /// [`Error::NoAnswer`] if the batch has been appended, and five more since; otherwise as
    /// [`Stream::append`].
    pub async fn append_once(
        &self,
        id: BatchId,
        messages: &[impl AsRef<[u8]> + Sync],
    ) -> Result<Range<u64>, Error> {
        self.append_batch(Some(id), messages).await
    }

    async fn append_batch(
        &self,
        id: Option<BatchId>,
        messages: &[impl AsRef<[u8]> + Sync],
    ) -> Result<Range<u64>, Error> {
        if messages.is_empty() {
            return Err(Error::invalid("a batch needs at least one message"));
        }
        let group = self.group();
        let BatchId { producer, sequence } = id.unwrap_or(BatchId { producer: 0, sequence: 0 });
        match self.replica.append(StreamCommand::encode_batch(id, messages)).await? {
            StreamAnswer::Offsets(offsets) => Ok(offsets),
            StreamAnswer::UnknownProducer => Err(Error::UnknownProducer { group, producer }),
            StreamAnswer::AppendedEarlier => {
                let why = format!("producer {producer} has appended too many batches since batch {sequence}");
                Err(Error::NoAnswer { group, why })
            }
            StreamAnswer::Expects(next) => {
                let why = format!(
                    "producer {producer} has sent batch {sequence}, and must first send batch {next}"
                );
                Err(Error::Refused { group, why })
            }
        }
    }

    /// The offsets of the retained messages. The result is linearizable, and this member can read
    /// all of them when the call returns.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub async fn offsets(&self) -> Result<Range<u64>, Error> {
        self.replica.catch_up().await?;
        let bounds = self.feed.bounds();
        Ok(bounds.start.offset..bounds.end.offset)
    }

    /// Reads committed messages from this member's log, starting at `offset`. Returns whole
    /// batches, apart from the messages before `offset`: as many as fit into about `max_bytes`, but
    /// at least one if this member has any. So the result can exceed `max_bytes` by a batch. It
    /// ends before a corrupt batch. The oldest message is at the start of [`Stream::offsets`].
    ///
    /// The call contacts no other member, so it may miss the newest messages: see
    /// [`Stream::wait_for`].
    ///
    /// # Errors
    /// [`Error::Trimmed`] if `offset` was trimmed; [`Error::Unavailable`] while the first batch is
    /// corrupt here; [`Error::Storage`]; or the reason why the replica has ended.
    pub async fn read(&self, offset: u64, max_bytes: u64) -> Result<Vec<StreamMessage>, Error> {
        let messages = self.search(move |reader| reader.read(offset, max_bytes)).await?;
        // Corruption that stops this member from applying must not look like the stream's end.
        let mailbox = self.replica.mailbox();
        match mailbox.corruption().filter(|it| messages.is_empty() && it.is_above(self.feed.bounds().applied))
        {
            Some(corruption) => Err(Error::Unavailable { group: self.group(), why: corruption.to_string() }),
            None => Ok(messages),
        }
    }

    /// Waits until this member can read the message at `offset`, or it is trimmed, which
    /// [`Stream::read`] then reports. The call has no timeout, and can be cancelled at any time.
    ///
    /// # Errors
    /// The reason why the replica has ended.
    pub async fn wait_for(&self, offset: u64) -> Result<(), Error> {
        loop {
            // Created before the check, so that no change after it is missed.
            let changed = self.replica.mailbox().state_changed().notified();
            self.replica.mailbox().check_serving()?;
            let StreamBounds { end, is_behind, .. } = self.feed.bounds();
            if !is_behind && end.offset > offset {
                return Ok(());
            }
            changed.await;
        }
    }

    /// The offset of the first retained message that was appended at or after `time`, if there is
    /// one. The result is linearizable, and errs towards earlier messages while a batch is corrupt.
    /// `time` is rounded down to whole milliseconds.
    ///
    /// # Errors
    /// As [`Replica::read`]; [`Error::Storage`].
    pub async fn find_time(&self, time: SystemTime) -> Result<Option<u64>, Error> {
        self.replica.catch_up().await?;
        self.search(move |reader| reader.find_time(time)).await
    }

    /// Drops the oldest batches that a policy does not keep, on all members, and returns the new
    /// first offset. Their disk space is freed within seconds, as far as other groups allow.
    ///
    /// Call it regularly on one member, such as the leader. It contacts no other member if nothing
    /// has expired, and works while the disks are nearly full. Ages are measured with this member's
    /// clock. [`Keep::about`] counts each message with four more bytes, so the retained payloads
    /// can add up to less than it names. By that count it keeps less than one batch more.
    ///
    /// # Errors
    /// As [`Replica::propose`]; [`Error::Storage`]. The call can be repeated.
    pub async fn trim(&self, keep: Keep) -> Result<u64, Error> {
        self.cut(self.search(move |reader| reader.cut_for(keep, SystemTime::now())).await?).await
    }

    /// Drops the messages below `offset`, and is otherwise like [`Stream::trim`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if `offset` is beyond the end; otherwise as [`Stream::trim`].
    pub async fn trim_before(&self, offset: u64) -> Result<u64, Error> {
        let end = self.offsets().await?.end;
        if offset > end {
            let group = self.group();
            return Err(Error::invalid(format!(
                "group {group} ends at offset {end}, and cannot start at {offset}"
            )));
        }
        self.cut(self.search(move |reader| reader.cut_before(offset)).await?).await
    }

    async fn cut(&self, cut: Cut) -> Result<u64, Error> {
        if cut.offset > self.feed.bounds().start.offset {
            match self.replica.maintain(StreamAction::Trim(cut)).await {
                Ok(_) | Err(Error::NoAnswer { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(self.feed.bounds().start.offset)
    }

    fn group(&self) -> u64 {
        self.replica.mailbox().group()
    }

    async fn search<T: Send + 'static>(
        &self,
        search: impl Fn(&StreamReader<'_>) -> Result<T, StreamReadError> + Send + 'static,
    ) -> Result<T, Error> {
        let group = self.group();
        let host = self.replica.host();
        // No handle keeps the storage, which would keep the log open after a shutdown. While the
        // replica runs, the group with its id is its own.
        let storage = host.log(group)?.group(group);
        self.replica.mailbox().check_serving()?;
        let storage = storage.ok_or(Error::Stopped { group })?;
        let feed = Arc::clone(&self.feed);
        let searching = host.context().tasks.block(move || StreamReader::with(&storage, &feed, search));
        let found = searching.await.map_err(|e| Error::failed(group, e))?;
        self.replica.mailbox().check_serving()?;
        found.map_err(|e| match e {
            StreamReadError::Store(e) => e.into(),
            StreamReadError::Trimmed { offset, first } => Error::Trimmed { group, offset, first },
            corrupt @ StreamReadError::Corrupt { .. } => {
                Error::Unavailable { group, why: corrupt.to_string() }
            }
        })
    }
}
