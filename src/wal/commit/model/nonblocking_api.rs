//! Scenarios for the non-blocking API: async submits, `try_submit` and callbacks.

use super::*;

fn submitted(result: Result<Ticket>) {
    drop(result.unwrap());
}

#[test]
fn async_submits_progress_alongside_blocking_and_try_submits() {
    explore(|| {
        let awaits = || {
            part(|log| {
                for len in [600, 300, 600] {
                    let ticket = block_on(log.submitting(len)).unwrap();
                    assert!(log.pipeline.staged_bytes() <= 1000);
                    log.poll_until_done(ticket).unwrap();
                }
            })
        };
        let tries = part(|log| {
            let mut left = 2;
            while left > 0 {
                match log.try_submit(600).unwrap() {
                    Some(ticket) => {
                        left -= 1;
                        drop(ticket);
                    }
                    // Wait for buffer space with a small async submit before trying again.
                    None => submitted(block_on(log.submitting(10))),
                }
            }
        });
        let writer = part(|log| {
            log.append(600).unwrap();
            drop(log.submit(600).unwrap());
        });
        run_concurrently(&options().max_staged_size(1000), None, vec![awaits(), awaits(), tries, writer])
            .unwrap();
    });
}

#[test]
fn a_cancelled_async_submit_blocks_no_other() {
    explore(|| {
        let awaits = || part(|log| (0..3).for_each(|_| submitted(block_on(log.submitting(600)))));
        let cancels = part(|log| {
            for polls in 0..3 {
                let mut submitting = log.submitting(600);
                for _ in 0..polls {
                    let waker = Waker::from(Arc::new(Signal::default()));
                    if Pin::new(&mut submitting).poll(&mut Context::from_waker(&waker)).is_ready() {
                        break;
                    }
                    thread::yield_now();
                }
            }
        });
        run_concurrently(&options().max_staged_size(1000), None, vec![awaits(), awaits(), cancels]).unwrap();
    });
}

#[test]
fn async_submits_continue_across_a_rotation() {
    explore(|| {
        let awaits = || part(|log| (0..3).for_each(|_| submitted(block_on(log.submitting(3000)))));
        let asks = part(|log| {
            let mut submitter = Submitter::new(&log.pipeline);
            block_on(std::future::poll_fn(|cx| submitter.poll_room(cx, 3000))).unwrap();
            submitted(block_on(log.submitting(3000)));
        });
        let writer = part(|log| (0..2).for_each(|_| assert!(log.append(3000).is_ok())));
        run_concurrently(&options().max_staged_size(7000), None, vec![awaits(), awaits(), asks, writer])
            .unwrap();
    });
}

#[test]
fn a_callback_is_called_once_with_the_outcome() {
    for failing in [None, Some(0), Some(1), Some(2)] {
        explore(move || {
            let calls = Arc::new(Calls::default());
            let registers = |calls: &Arc<Calls>| {
                let calls = Arc::clone(calls);
                part(move |log| {
                    for len in [10, 700] {
                        if let Ok(ticket) = log.submit(len) {
                            log.on_done(ticket, &calls);
                        }
                    }
                })
            };
            let late = {
                let calls = Arc::clone(&calls);
                part(move |log| {
                    if let Ok(ticket) = log.submit(20) {
                        thread::yield_now();
                        log.on_done(ticket, &calls);
                    }
                    poisoned_or(log.append(10));
                })
            };
            let parts = vec![registers(&calls), registers(&calls), late];
            let done = run_concurrently(&options(), failing, parts);
            if failing.is_none() {
                done.unwrap();
            } else {
                poisoned_or(done);
            }
            calls.check();
        });
    }
}

#[test]
fn close_and_poison_complete_pending_async_submits() {
    for failing in [None, Some(1)] {
        explore(move || {
            let awaits = || {
                part(|log| {
                    for _ in 0..3 {
                        match block_on(log.submitting(600)) {
                            Ok(ticket) => drop(ticket),
                            Err(Error::Closed | Error::Poisoned { .. }) => return,
                            Err(e) => panic!("{e}"),
                        }
                    }
                })
            };
            let closes = part(|log| match log.pipeline.close() {
                Ok(()) | Err(Error::Poisoned { .. }) => {}
                Err(e) => panic!("{e}"),
            });
            poisoned_or(run_concurrently(
                &options().max_staged_size(1000),
                failing,
                vec![awaits(), awaits(), closes],
            ));
        });
    }
}
