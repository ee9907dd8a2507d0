//! Opens the copies of `--from`. An archive is first restored into a directory of its own.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use seawall::format::superblock;
use seawall::io::Disk;
use seawall_archive::{Error, Moment, Plan, without_credentials};

use super::Args;
use crate::archive::location::Location;
use crate::archive::print::{point, with_progress};
use crate::archive::restore::end_of;
use crate::failure::Failure;
use crate::output::{Format, warn};
use crate::repair::log_and_undo_dirs::open;
use crate::space_usage;

pub(super) struct Copies(Vec<LogCopy>);

struct LogCopy {
    /// As the operator has named it, without any credentials in its URL.
    name: String,
    disk: Arc<dyn Disk>,
    is_download: bool,
}

fn is_backup(copy: &Path) -> bool {
    copy.join(superblock::FILE_NAME).exists()
}

/// The directory whose owner and group permissions the restored log gets.
pub(super) fn permissions_template(args: &Args) -> PathBuf {
    match args.from.first() {
        Some(copy) if is_backup(copy) => copy.clone(),
        first => Location::new(first.cloned().unwrap_or_default(), None).permissions_template(),
    }
}

impl Copies {
    /// Downloads the archives into subdirectories of `scratch`.
    pub(super) fn open(args: &Args, scratch: &Path, format: Format) -> Result<Copies, Failure> {
        if let Some(backup) = args.from.iter().find(|copy| args.at.is_some() && is_backup(copy)) {
            let backup = backup.display();
            return Err(Failure::Undone(format!("{backup} is a backup, and --at is only for archives")));
        }
        let mut copies = Copies(Vec::new());
        for (number, path) in args.from.iter().enumerate() {
            let name = without_credentials(&path.display().to_string());
            let is_download = !is_backup(path);
            // The suffix keeps one of these paths from being the start of another.
            let dir = if is_download { scratch.join(format!("{number}.archive")) } else { path.clone() };
            if is_download {
                download(args, path, &dir, format).map_err(|e| e.in_context(&name))?;
            }
            copies.0.push(LogCopy { name, disk: open(&dir)?, is_download });
            space_usage::refuse_other_protocol(&dir).map_err(|e| copies.named_in(e))?;
        }
        Ok(copies)
    }

    pub(super) fn disks(&self) -> Vec<Arc<dyn Disk>> {
        self.0.iter().map(|copy| Arc::clone(&copy.disk)).collect()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|copy| copy.name.as_str())
    }

    /// The name of the copy in this directory.
    pub(super) fn name_of(&self, dir: &Path) -> &str {
        self.0.iter().find(|copy| copy.disk.path() == dir).map_or("", |copy| &copy.name)
    }

    fn downloads(&self) -> impl Iterator<Item = &LogCopy> {
        self.0.iter().filter(|copy| copy.is_download)
    }

    /// Replaces the directory of each download by its archive.
    pub(super) fn named(&self, mut text: String) -> String {
        for LogCopy { name, disk, .. } in self.downloads() {
            text = text.replace(&disk.path().display().to_string(), name);
        }
        text
    }

    pub(super) fn named_in(&self, failure: Failure) -> Failure {
        match failure {
            Failure::Damaged(why) => Failure::Damaged(format!(
                "{}\nRepair that copy with `seawall repair`, or leave it out on every machine",
                self.named(why)
            )),
            Failure::Undone(why) => Failure::Undone(self.named(why)),
        }
    }

    pub(super) fn remove_downloads(self) -> Result<(), Failure> {
        let dirs: Vec<PathBuf> = self.downloads().map(|copy| copy.disk.path().to_owned()).collect();
        drop(self);
        Ok(dirs.iter().try_for_each(std::fs::remove_dir_all)?)
    }
}

fn download(args: &Args, archive: &Path, dir: &Path, format: Format) -> Result<(), Failure> {
    if archive.is_dir() && !archive.join("moments").is_dir() && !archive.join("catalog").is_dir() {
        return Err(Failure::Undone(
            "it is neither a finished backup nor an archive. Name the directory of each member, as in \
             backups/monday/host-*"
                .to_owned(),
        ));
    }
    let endpoint = if archive.is_dir() { None } else { args.endpoint.clone() };
    let location = Location::new(archive.to_owned(), endpoint);
    let store = &*location.open()?;
    let plan = match Plan::new(store, args.at.map_or(Moment::Latest, end_of)) {
        Err(Error::BeyondEnd { end, until }) => {
            let ends = format!("the archive ends at {}, which is before --at", point((end, until)));
            if !args.accept_loss {
                return Err(Failure::Undone(format!("{ends}. Give an earlier time, or add --accept-loss")));
            }
            warn(&without_credentials(&format!("{}: {ends}", archive.display())));
            Plan::new(store, Moment::Latest)
        }
        plan => plan,
    };
    // A group that lacks its snapshot here is taken from another copy.
    let plan = plan.map_err(|e| location.failed(store, e))?.force();
    let restored = with_progress("downloading", format, |progress| plan.restore(dir, progress));
    restored.map_err(|e| location.failed(store, e))?;
    Ok(())
}
