//! Opens a log: runs recovery, builds the parts, and starts the threads.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::{Closer, FoundLog, Log, closed_logs};
use crate::error::{Error, Result};
use crate::io::Opener;
use crate::io::{Dirs, Disk, Lock};
use crate::lsn::Lsn;
use crate::util::random::random_u64;
use crate::util::sync::Mutex;
use crate::util::trace::{event, span};
use crate::wal::commit::{Pipeline, PipelineParts};
use crate::wal::manager::{Backlog, Holds, SegmentManager, SegmentManagerParts};
use crate::wal::observe::recovery_report::Recovery;
use crate::wal::observe::stats::Counters;
use crate::wal::options::Checked;
use crate::wal::recovery::MissingFooter;
use crate::wal::recovery::{self, Opened};
use crate::wal::segment::{Progress, SegmentReader, SegmentSource as _, SpacePool, Summarizer};
use crate::wal::stall_detector::Monitor;

impl Log {
    /// Opens the log in `dirs`, whose lock is held, unless `accept` rejects it. No record is
    /// changed before `accept` returns; see [`recovery`] for the changes that may precede it.
    pub(crate) fn open<E: From<Error> + fmt::Display>(
        dirs: Dirs,
        lock: Box<dyn Lock>,
        options: &Checked,
        summarizer: Option<Arc<dyn Summarizer>>,
        accept: impl FnOnce(&FoundLog) -> Result<(), E>,
    ) -> Result<Arc<Log>, E> {
        let disk = dirs.disk();
        let _span = span!(INFO, "open", dir = disk.path().display().to_string());
        let recover = || -> Result<Opened, E> {
            let mut opened = recovery::open(&dirs, options, summarizer.as_deref(), &mut random_u64)?;
            let found = FoundLog::of(disk, &opened, options);
            if options.is_encrypted() {
                found.segments().iter().try_for_each(SegmentReader::check_keys_and_codecs)?;
            }
            accept(&found)?;
            drop(found);
            opened.settle(&dirs, options, &mut random_u64)?;
            Ok(opened)
        };
        let opened = recover().inspect_err(|e: &E| {
            event!(error, dir = disk.path().display().to_string(), error = e.to_string(), "open refused")
        })?;
        trace_recovery(&**disk, &opened.report);
        let initial = InitialWork {
            next_segment: opened.current.as_ref().map_or(opened.tip.end, |s| s.limit()),
            footers: opened.without_footer(),
        };
        let log = Log::assemble(dirs, lock, options, summarizer, opened)?;
        log.segments.measure_volume();
        closed_logs::release_files(log.segments.uuid(), &log.dirs);
        if let Some(pair) = log.dirs.pair() {
            let progress = Arc::clone(log.segments.progress());
            pair.enable_timeouts(move || progress.is_urgent());
        }
        log.segments.request(initial.next_segment, SpacePool::Ordinary);
        for MissingFooter { id, end, digest } in initial.footers {
            log.segments.request_footer(id, end, digest);
        }
        options.observed.notify(|o| o.opened(&log.recovery));
        log.segments.report_unavailable_standby();
        if log.recovery.created && options.threads {
            // With a segment ready, the first append costs one sync like any other, and a
            // non-blocking submit is not refused.
            log.pipeline.warm_up();
        }
        Ok(Arc::new(log))
    }

    /// Builds the parts of an open log, and starts the segment manager's thread if the log has
    /// threads.
    fn assemble(
        dirs: Dirs,
        lock: Box<dyn Lock>,
        options: &Checked,
        summarizer: Option<Arc<dyn Summarizer>>,
        opened: Opened,
    ) -> Result<Log> {
        let opener = Opener::of(dirs.disk().path());
        let counters = Arc::new(Counters::default());
        let caller = Arc::clone(&opened.superblock.caller);
        let monitor = Arc::new(Monitor::new(opener.clone(), options, Arc::clone(&counters), caller));
        let progress = Arc::new(Progress::new(opened.tip.end, options.threads));
        let holds = Arc::new(Holds::new(opener.clone()));
        let segments = Arc::new(SegmentManager::new(SegmentManagerParts {
            dirs: dirs.clone(),
            options: options.clone(),
            superblock: opened.superblock,
            segments: opened.segments,
            files: opened.files,
            recyclable: opened.leftovers.spare,
            quarantined: opened.quarantined,
            obsolete: opened.leftovers.replaced,
            newest: opened.tip.segment,
            next_id: opened.next_id,
            backlog: Backlog::open(&dirs, Arc::clone(&progress))?,
            holds: Arc::clone(&holds),
            progress: Arc::clone(&progress),
            summarizer,
            counters: Arc::clone(&counters),
            monitor: Arc::clone(&monitor),
        }));
        let pipeline = Arc::new(Pipeline::new(PipelineParts {
            options: options.clone(),
            opener: opener.clone(),
            counters: Arc::clone(&counters),
            monitor: Arc::clone(&monitor),
            progress,
            segments: Arc::clone(&segments) as _,
            tip: opened.tip,
            current: opened.current,
        }));
        if options.threads {
            pipeline.start_manager()?;
        }
        counters.opened(&opened.report);
        let recovery = Recovery { without_mapping: segments.table().without_mapping(), ..opened.report };
        let closer = Arc::new(Closer {
            opener: opener.clone(),
            pipeline: Arc::clone(&pipeline),
            segments: Arc::clone(&segments),
            observed: options.observed.clone(),
            lock: Mutex::new(Some(lock)),
        });
        Ok(Log {
            holds,
            is_closed: AtomicBool::new(false),
            keys_of_recyclable: Mutex::default(),
            is_replayed: AtomicBool::new(false),
            history: opened.history.number(),
            has_history_file: AtomicBool::new(opened.history.is_tracked()),
            opener,
            dirs,
            pipeline,
            segments,
            counters,
            monitor,
            recovery,
            closer,
        })
    }
}

/// The initial work of the segment manager.
struct InitialWork {
    /// The first LSN of the next segment.
    next_segment: Lsn,
    /// The sealed segments without a footer, each with its end and the digest of its last block.
    footers: Vec<MissingFooter>,
}

fn trace_recovery(disk: &dyn Disk, report: &Recovery) {
    let dir = disk.path().display();
    event!(info, dir = dir.to_string(), found = report.to_string(), "log opened");
    for cut in &report.cut {
        event!(warn, dir = dir.to_string(), cut = cut.to_string(), "torn tail truncated");
    }
}
