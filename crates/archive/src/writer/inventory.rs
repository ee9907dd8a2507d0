//! [`Inventory`]: the store's parts of the log's live files, and the checks on them.
//!
//! Checking means forgetting the parts that turn out to be missing or damaged; the uploader then
//! fills the holes. A run makes a bounded number of requests for files that have not changed,
//! however many there are, until it finds a loss.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::{Result, tolerate_damage};
use crate::layout::archived_file_names::FileRef;
use crate::layout::parts::{Part, Parts};
use crate::store::Client;
use crate::time::Seconds;

/// The number of files whose parts a run lists, round-robin, to find missing ones. The oldest and
/// the newest segment are listed in addition.
const LISTED_PER_RUN: usize = 8;
const LISTED_AFTER_ATTACH: usize = 16;

/// After this many runs without a change to the log, only the first run of each session lists.
const QUIET_RUNS: u32 = 16;

/// Scrubbing reads parts back to check them: at most this many in a run.
const SCRUB_PARTS: usize = 4;
/// A run may scrub this many bytes, and enough more to read all live data once per period.
const SCRUB_BYTES: u64 = 64 << 10;
const SCRUB_PERIOD: Seconds = Seconds::new(7 * 86_400);

/// How much of the live files a run checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    Sample,
    Everything,
}

/// The files of one run, and what has happened since the last one.
#[derive(Clone, Copy)]
pub(super) struct Survey<'a> {
    /// The segments, oldest first, and then the snapshots and their list.
    pub(super) files: &'a [&'a FileRef],
    pub(super) segments: usize,
    pub(super) depth: Depth,
    pub(super) elapsed: Seconds,
    pub(super) has_changed: bool,
}

#[derive(Default)]
pub(super) struct Inventory {
    /// The usable parts of the live files that have been listed.
    parts: Parts,
    /// The live files that have not been listed yet, with the lengths that the timeline's latest
    /// manifest gives them.
    unlisted: BTreeMap<String, u64>,
    /// Damaged parts that are still in the store.
    damaged: Parts,
    /// The round-robin positions. `None` until the first session.
    listing_cursor: Option<usize>,
    scrub_cursor: usize,
    /// Bytes that scrubbing may read; negative after a large part.
    scrub_credit: i64,
    quiet_runs: u32,
    is_new_session: bool,
}

impl Inventory {
    /// Starts over from the files of the timeline's latest manifest. `epoch` determines which files
    /// are checked first, so that short-lived processes do not all check the same ones.
    pub(super) fn begin_session<'a>(&mut self, epoch: u64, archived: impl Iterator<Item = &'a FileRef>) {
        let turn = usize::try_from(epoch % (1 << 24)).unwrap_or(0);
        self.parts = Parts::default();
        self.unlisted = archived.map(|file| (file.key.clone(), file.stored_len())).collect();
        if self.listing_cursor.is_none() {
            self.listing_cursor = Some(turn * LISTED_AFTER_ATTACH);
            self.scrub_cursor = turn * SCRUB_PARTS;
        }
        self.is_new_session = true;
    }

    /// The usable parts of the files that have been listed.
    pub(super) fn parts(&self) -> &Parts {
        &self.parts
    }

    pub(super) fn has(&self, file: &FileRef) -> bool {
        self.parts.covers(file) || self.unlisted.get(&file.key).is_some_and(|len| *len >= file.stored_len())
    }

    /// Whether the last run needed this file.
    pub(super) fn is_live(&self, key: &str) -> bool {
        self.parts.is_listed(key) || self.unlisted.contains_key(key)
    }

    /// Whether the store has a damaged object under this part's name.
    pub(super) fn is_damaged(&self, key: &str, part: Part) -> bool {
        self.damaged.of(key).contains(&part)
    }

    pub(super) fn insert(&mut self, key: &str, part: Part) {
        self.parts.insert(key, part);
    }

    pub(super) fn remove(&mut self, key: &str, part: Part) {
        self.parts.remove(key, part);
    }

    pub(super) fn forget(&mut self, key: &str) {
        self.unlisted.remove(key);
        if self.parts.is_listed(key) {
            self.parts.retain(|other| other != key);
        }
    }

    /// Lists the files that are new or have grown, and checks some or all of the others.
    pub(super) fn survey(&mut self, client: Client<'_>, survey: Survey<'_>) -> Result<()> {
        let keys: BTreeSet<&str> = survey.files.iter().map(|file| &*file.key).collect();
        self.parts.retain(|key| keys.contains(key));
        self.damaged.retain(|key| keys.contains(key));
        self.unlisted.retain(|key, _| keys.contains(&**key));
        self.quiet_runs = match survey.has_changed {
            true => 0,
            false => self.quiet_runs.saturating_add((survey.elapsed > Seconds::ZERO).into()),
        };
        let due = self.due_for_listing(survey);
        let has_loss = self.list(client, &due)?;
        self.is_new_session = false;
        let has_loss = self.scrub(client, survey)? || has_loss;
        // Whatever removed one object, such as a lifecycle rule, has probably removed others.
        if has_loss {
            let listed: BTreeSet<&str> = due.into_iter().collect();
            self.list(client, &keys.difference(&listed).copied().collect::<Vec<_>>())?;
        }
        Ok(())
    }

    fn due_for_listing<'a>(&mut self, survey: Survey<'a>) -> Vec<&'a str> {
        let Survey { files, segments, .. } = survey;
        let count = match survey.depth {
            Depth::Everything => files.len(),
            Depth::Sample if self.is_new_session => LISTED_AFTER_ATTACH,
            Depth::Sample if self.quiet_runs > QUIET_RUNS => 0,
            Depth::Sample => LISTED_PER_RUN,
        };
        let start = self.listing_cursor.unwrap_or(0) % files.len().max(1);
        self.listing_cursor = Some(start + count);
        // A bucket's lifecycle rule removes the oldest objects first.
        let is_sampled = |at: usize| {
            count > 0 && (at == 0 || at + 1 == segments || (at + files.len() - start) % files.len() < count)
        };
        let is_unknown = |file: &FileRef| !self.parts.is_listed(&file.key) && !self.has(file);
        let due = files.iter().enumerate().filter(|(at, file)| is_sampled(*at) || is_unknown(file));
        due.map(|(_, file)| &*file.key).collect()
    }

    /// Lists the parts of these files. Returns whether one of them has lost parts.
    pub(super) fn list(&mut self, client: Client<'_>, keys: &[&str]) -> Result<bool> {
        let mut listed = Parts::list(client, keys)?;
        let mut has_loss = false;
        for key in keys.iter().copied() {
            // Do not upload a whole file again because one listing was wrongly empty.
            if let (Some(part), []) = (self.parts.of(key).first(), listed.of(key))
                && tolerate_damage(part.read(client, key))?.is_ok()
            {
                listed.retain(|other| other != key);
                continue;
            }
            self.damaged.of(key).iter().for_each(|part| listed.remove(key, *part));
            let expected = self.unlisted.remove(key).unwrap_or_else(|| self.parts.covered(key));
            has_loss |= listed.covered(key) < expected;
        }
        self.parts.replace(listed);
        Ok(has_loss)
    }

    /// Reads back some parts or all of them. Returns whether one was missing.
    fn scrub(&mut self, client: Client<'_>, survey: Survey<'_>) -> Result<bool> {
        let due = self.due_for_scrubbing(survey);
        let results = client.map(&due, |(key, part)| tolerate_damage(part.read(client, key).map(drop)))?;
        let mut has_loss = false;
        for ((key, part), result) in due.iter().zip(results) {
            let Err(e) = result else { continue };
            self.parts.remove(key, *part);
            has_loss |= e.is_missing();
            // An unreadable part may be readable later, and older restore points may need it then.
            if !e.is_missing() && (e.is_unreadable() || !client.discard(&part.name(key))) {
                self.damaged.insert(key, *part);
            }
        }
        Ok(has_loss)
    }

    fn due_for_scrubbing(&mut self, survey: Survey<'_>) -> Vec<(String, Part)> {
        let parts = self.parts.iter().flat_map(|(key, parts)| parts.iter().map(move |part| (key, *part)));
        let parts: Vec<(&str, Part)> = parts.collect();
        let stored: u64 =
            parts.iter().map(|(_, part)| part.stored).chain(self.unlisted.values().copied()).sum();
        let budget = SCRUB_BYTES
            + (stored / SCRUB_PERIOD.get()).saturating_mul(survey.elapsed.min(SCRUB_PERIOD).get());
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        self.scrub_credit = self.scrub_credit.min(0).saturating_add(signed(budget));
        let start = self.scrub_cursor % parts.len().max(1);
        let mut due = Vec::new();
        for (key, part) in parts.iter().cycle().skip(start).take(parts.len()) {
            if survey.depth == Depth::Sample {
                if due.len() == SCRUB_PARTS || self.scrub_credit <= 0 {
                    break;
                }
                self.scrub_credit -= signed(part.stored);
            }
            due.push(((*key).to_owned(), *part));
        }
        self.scrub_cursor = start + due.len();
        due
    }
}
