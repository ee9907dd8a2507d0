//! A state machine that has failed gets no later work, so no state with a gap is used or saved.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::harness::{Cluster, Input, WayIn, through};

/// A `Node`'s application owns its queue of work, and a bare loop's calls `advance_apply` itself.
const LOOPS: [WayIn; 2] = [WayIn::Next, WayIn::RunAll];

#[test]
fn a_loop_stops_at_a_failed_apply() {
    through(LOOPS, |way_in| {
        for panics in [false, true] {
            let mut cluster = Cluster::new(way_in, &[1]);
            cluster.elect(1);
            cluster.commit("before");
            let member = cluster.member(1);
            member.app.before_apply = Some(Box::new(move |_| {
                assert!(!panics, "a bug");
                Err("a timeout".into())
            }));
            member.give(Input::Propose("failed".into())).unwrap();
            match catch_unwind(AssertUnwindSafe(|| member.run())) {
                Ok(outcome) => assert!(outcome.unwrap_err().to_string().contains("a timeout")),
                Err(_) => assert!(panics),
            }

            // The application logs the error, and continues.
            member.app.before_apply = None;
            drop(member.give(Input::Propose("later".into())));
            for refused in [member.run(), member.checkpoint(0)] {
                let refused = refused.unwrap_err().to_string();
                assert!(refused.contains("has failed to apply the work up to index 3"), "{refused}");
            }
            assert!(!member.app.has("later"));

            cluster.restart(1);
            cluster.commit("after the restart");
            assert!(cluster.member(1).app.has("failed"));
        }
    });
}
