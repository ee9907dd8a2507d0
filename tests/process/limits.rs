//! The effects of signals and of process limits on descriptors, address space and file size.
//! `real_system/injected.rs` covers other system call failures.

use std::assert_matches;

use seawall::{Error, Options, Wal, verify};
use seawall_test_support::process::{Limit, address_space, alone, ignore_file_size_signal, interrupt_every};
use seawall_test_support::raw_records;

fn options() -> Options {
    Options::new().segment_size(1 << 20).spare_segments(1)
}

fn read_all(wal: &Wal) -> Vec<u8> {
    wal.iter().map(|r| r.unwrap().payload()[0]).collect()
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no signals")]
fn signals_without_sa_restart_are_harmless() {
    if !alone("limits::signals_without_sa_restart_are_harmless") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let copies = tempfile::tempdir().unwrap();
    interrupt_every(1000);
    let began = std::time::Instant::now();
    let mut rounds = 0u8;
    while rounds < 30 && (rounds < 5 || began.elapsed().as_secs() < 5) {
        let wal = options().open(dir.path().join("made").join("here")).unwrap();
        for n in 0..60u8 {
            wal.append(vec![n; 50_000]).unwrap();
        }
        wal.backup(copies.path().join(rounds.to_string()), |_| Ok(())).unwrap();
        wal.release(wal.durable_lsn()).unwrap();
        assert!(wal.background_error().is_none(), "{:?}", wal.background_error());
        wal.close().unwrap();
        assert!(verify(dir.path().join("made/here")).unwrap().is_ok());
        rounds += 1;
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc, and a limit on the address space")]
#[cfg_attr(
    target_env = "musl",
    ignore = "musl keeps no addresses back for memory when mappings take all of them"
)]
fn failed_mmap_falls_back_to_reads() {
    if !alone("limits::failed_mmap_falls_back_to_reads") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let wal = options().open(dir.path()).unwrap();
    wal.append([0; 100_000]).unwrap();
    assert_eq!(wal.stats().without_mapping, 0);
    // Enough for a few segments, and for everything else in the process.
    let before = Limit::AddressSpace.set(address_space() + (12 << 20));
    for n in 1..250u8 {
        wal.append([n; 100_000]).unwrap();
    }
    let unmapped = wal.stats().without_mapping;
    assert!(unmapped > 5, "{unmapped}");
    assert_eq!(read_all(&wal), (0..250).collect::<Vec<u8>>());
    wal.close().unwrap();
    drop(wal);
    // Rust aborts the process if a new thread finds no addresses left for its signal stack.
    let wal = options().threads(false).open(dir.path()).unwrap();
    assert!(wal.recovery().without_mapping > 5, "{}", wal.recovery());
    assert!(wal.recovery().to_string().contains("could not be mapped"), "{}", wal.recovery());
    assert_eq!(read_all(&wal), (0..250).collect::<Vec<u8>>());
    wal.append([250; 100_000]).unwrap();
    wal.close().unwrap();
    drop(wal);
    // Without the limit, all of that works again.
    Limit::AddressSpace.set(before);
    let wal = options().open(dir.path()).unwrap();
    assert_eq!((wal.recovery().without_mapping, wal.stats().without_mapping), (0, 0));
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no such limit")]
fn open_file_limit() {
    if !alone("limits::open_file_limit") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let small = Options::new().segment_size(16 << 10);
    let wal = small.clone().open(dir.path()).unwrap();
    for n in 0..200u8 {
        wal.append([n; 7000]).unwrap();
    }
    assert!(wal.stats().segments >= 100);
    wal.close().unwrap();
    drop(wal);
    let before = Limit::OpenFiles.set(60);
    let use_up = || std::iter::from_fn(|| std::fs::File::open(dir.path()).ok()).collect::<Vec<_>>();
    let mut others = use_up();
    others.truncate(others.len() - 5);
    let error = small.clone().open(dir.path()).unwrap_err();
    assert!(error.to_string().contains("`ulimit -n`"), "{error}");
    drop(others);
    let wal = small.mmap(false).threads(false).open(dir.path()).unwrap();
    wal.append([200; 7000]).unwrap();
    // When the application has taken every descriptor, reads use those that the log has. An append
    // fails at the next segment, but the log is not poisoned.
    let others = use_up();
    assert_eq!(read_all(&wal), (0..=200).collect::<Vec<u8>>());
    Limit::OpenFiles.set(3);
    let error = (0..200).find_map(|_| wal.append([7; 7000]).err()).unwrap();
    assert!(error.to_string().contains("`ulimit -n`"), "{error}");
    assert!(!matches!(error, Error::Poisoned { .. }));
    drop(others);
    Limit::OpenFiles.set(before);
    wal.append(b"again").unwrap();
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no such limit")]
fn file_size_limit() {
    if !alone("limits::file_size_limit") {
        return;
    }
    ignore_file_size_signal();
    let dir = tempfile::tempdir().unwrap();
    options().open(dir.path()).unwrap().close().unwrap();
    for file in std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().path()) {
        if file.extension().is_some_and(|e| e == "seg") || file.ends_with("reserve") {
            std::fs::remove_file(file).unwrap();
        }
    }
    let before = Limit::FileSize.set(500_000);
    let wal = options().open(dir.path()).unwrap();
    let mut written = 0;
    let mut append = || {
        let appended = wal.append([written; 100_000]);
        written += u8::from(appended.is_ok());
        appended
    };
    for _ in 0..5 {
        let error = append().unwrap_err();
        assert!(error.to_string().contains("`ulimit -f`"), "{error}");
        assert!(!error.is_full() && matches!(error, Error::Io { .. }), "{error}");
    }
    Limit::FileSize.set(before);
    for _ in 0..30 {
        append().unwrap();
    }
    assert_eq!(read_all(&wal), (0..written).collect::<Vec<u8>>());
    wal.close().unwrap();
    assert!(verify(dir.path()).unwrap().is_ok());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc, and a limit on the address space")]
fn oversized_input_is_rejected_without_being_copied() {
    use seawall::groups::{Field, Position, State};
    use seawall_test_support::search::sized;

    if !alone("limits::oversized_input_is_rejected_without_being_copied") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let log = seawall::groups::GroupOptions::new().wal(options()).open(dir.path()).unwrap();
    let streams = seawall::streams::Streams::of(log.clone()).unwrap();
    let wal = log.wal();
    let stream = streams.stream("s").unwrap();
    let group = log.create_group(9, None).unwrap();
    let huge = vec![0; 200 << 20];
    // Unoptimized, a state takes seconds to copy that much.
    let state = State::new().with(Field::ALL[0], Position::default(), &huge[..sized(2 << 20, huge.len())]);
    let pieces = vec![&huge[..100_000]; 3000];
    Limit::AddressSpace.set(address_space() + (100 << 20));

    let has_size =
        |error: &dyn std::fmt::Display, size: &str| assert!(error.to_string().contains(size), "{error}");
    has_size(&raw_records::append(wal, &huge).unwrap_err(), "209715200");
    has_size(&group.append(&[&huge]).unwrap_err(), "209715200");
    has_size(&stream.append(&huge).unwrap_err(), "209715200");
    has_size(&group.append(&pieces).unwrap_err(), "300120000");
    has_size(&log.create_group_with(10, None, state).unwrap_err(), sized("20971", "2097152"));
    // That has freed the state's memory.
    Limit::AddressSpace.set(address_space() + (50 << 20));
    let mut batch = log.batch();
    batch.set(9, Field::ALL[0], Position::default(), &huge).unwrap();
    has_size(&log.commit(batch).unwrap_err(), "209715200");
    let mut batch = streams.batch();
    pieces.iter().for_each(|piece| batch.append(&stream, piece, 1));
    has_size(&streams.commit(&batch).unwrap_err(), "300120000");
    has_size(&group.write(&[&huge]).unwrap_err(), "209715200");
    let name = std::str::from_utf8(&huge).unwrap();
    let mut batch = streams.batch();
    batch.set_position(&stream, name, 0);
    has_size(&streams.commit(&batch).unwrap_err(), "209715200");
    has_size(&streams.stream(name).unwrap_err(), "209715200");
    // A batch from `Batch::new` knows no limit, so it grows until an allocation fails.
    for mut batch in [wal.batch(), seawall::Batch::new()] {
        pieces.iter().for_each(|piece| _ = batch.push(piece));
        assert!(matches!(
            raw_records::commit(wal, &batch),
            Err(Error::BatchTooLarge { size: 300_048_000, .. })
        ));
        batch.clear();
        batch.push(&huge);
        assert!(matches!(
            raw_records::commit(wal, &batch),
            Err(Error::RecordTooLarge { size: 209_715_200, .. })
        ));
        batch.clear();
        batch.push(b"small");
        raw_records::commit(wal, &batch).unwrap();
    }
    assert_eq!(stream.append("small").unwrap(), 0);
}

#[test]
#[cfg(feature = "raft")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc, and a limit on the address space")]
fn an_oversized_raft_entry_is_rejected_without_being_copied() {
    use seawall::raft::{Error as RaftError, RaftOptions};

    if !alone("limits::an_oversized_raft_entry_is_rejected_without_being_copied") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let log = RaftOptions::new().first_start(true).wal(options()).open(dir.path()).unwrap();
    let mut conf = raft::eraftpb::ConfState::default();
    conf.voters = vec![1];
    let next = log.create_group(1, conf).unwrap().recovered().last_index + 1;
    let mut entry = raft::eraftpb::Entry::default();
    entry.index = next;
    entry.term = 9;
    entry.data = vec![0; 200 << 20].into();
    Limit::AddressSpace.set(address_space() + (100 << 20));
    let mut batch = log.batch();
    batch.append(1, std::slice::from_ref(&entry)).unwrap();
    assert_matches!(log.commit(batch), Err(RaftError::Log(Error::RecordTooLarge { .. })));
    entry.context = std::mem::take(&mut entry.data);
    let mut batch = log.batch();
    batch.append(1, std::slice::from_ref(&entry)).unwrap();
    assert_matches!(log.commit(batch), Err(RaftError::Log(Error::RecordTooLarge { .. })));

    // Each entry is within the limit, and the batch is not.
    entry.context = Default::default();
    entry.data = vec![0; 20_000].into();
    Limit::AddressSpace.set(address_space() + (50 << 20));
    let mut batch = log.batch();
    for index in next..next + 10_000 {
        entry.index = index;
        batch.append(1, std::slice::from_ref(&entry)).unwrap();
    }
    assert_matches!(log.commit(batch), Err(RaftError::Log(Error::BatchTooLarge { .. })));
}

#[test]
#[cfg(any(feature = "raft-protobuf", feature = "raft-prost"))]
#[cfg_attr(windows, ignore = "Windows has no limit on descriptors")]
fn a_batch_of_checkpoints_needs_few_descriptors() {
    use seawall::raft::{RaftOptions, ReadyLoop};
    use seawall_test_support::raft::checkpoint_batch::CheckpointBatch;
    use seawall_test_support::raft::conf;

    if !alone("limits::a_batch_of_checkpoints_needs_few_descriptors") {
        return;
    }
    let dir = seawall_test_support::gated_disk::quick_dir();
    let log = RaftOptions::new().create_by_default().wal(options()).open(dir.path()).unwrap();
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut batch = CheckpointBatch::new();
    for group in 1..=100 {
        let storage = log.create_group(group, conf(&[1])).unwrap();
        let (mut raw, mut ready_loop) = ReadyLoop::start(&raft::Config::new(1), storage, &logger).unwrap();
        raw.campaign().unwrap();
        while ready_loop.next(&mut raw).unwrap().is_some() {}
        batch.add(&mut ready_loop, 1, b"state".to_vec(), 0).unwrap();
    }
    Limit::OpenFiles.set(64);
    batch.commit().unwrap();
}
