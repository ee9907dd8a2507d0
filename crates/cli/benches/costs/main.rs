//! The cost of every call and command, beside the least that its job needs.
//!
//! `cargo bench -p seawall-cli --features cluster,import-raft-engine --bench costs -- [WORD...]`
//!
//! Each case runs on logs of several kinds, with 20,000 records and with ten times as many. Its
//! baseline does the same job with plain file calls. A case that needs more than three times that
//! names its reasons, whose steps are measured too. The benchmark prints a Markdown table and the
//! worst ratios, and asserts no figure. Only the cases run whose name and kind contain every WORD.
//! Those of openraft also need `RUSTFLAGS="--cfg peers"`.
//! `--records N` sets the smaller size, `--cli PROGRAM` measures another build of the CLI, and
//! `TMPDIR` chooses the device.
//!
//! All figures include the log's background threads. Reads through a mapping appear only in the CPU
//! time. Counting syncs and all system calls needs root and `tracefs`; otherwise only the calls
//! that read or write are counted. The library has the features of the tests, such as `metrics`.

cfg_select! {
    target_os = "linux" => {
        use seawall_test_support::counting_allocator::Counting;

        // Some steps and reasons belong to cases that need a feature.
        #[allow(dead_code)]
        mod baseline;
        mod commands;
        mod logs;
        mod offline;
        #[cfg(peers)]
        mod openraft_store;
        mod probe;
        mod raft_drivers;
        mod reads;
        #[allow(dead_code)]
        mod reasons;
        mod report;
        mod run;
        #[cfg(feature = "cluster")]
        mod service;
        mod writes;

        #[global_allocator]
        static ALLOCATOR: Counting = Counting;

        fn main() {
            run::main();
        }
    }
    _ => {
        fn main() {
            eprintln!("this benchmark reads the counters of Linux");
        }
    }
}
