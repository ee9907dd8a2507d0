//! The output of `recover`.

use seawall::raft::lost_quorum::{Recovery, Replica};
use serde_json::{Value, json};

use super::apply::{Done, NEVER_AGAIN};
use super::args::Args;
use super::choose_replica::{Decision, Outcome};
use crate::output::say;
use crate::repair::undo;
use crate::style;

pub(super) fn text(args: &Args, decisions: &[Decision<'_>], done: &[Done]) {
    for decision in decisions {
        say!("{}", style::heading(&format!("group {}", decision.group)));
        decision.replicas.iter().for_each(|found| say!("{}", line(args, found.dir, found.replica)));
        if let Some(best) = decision.replicas.get(decision.best).filter(|_| decision.replicas.len() > 1) {
            say!("  most advanced: {}, {}", node(best.replica), args.path(best.dir));
        }
        match &decision.outcome {
            Outcome::Compared => {}
            Outcome::Left(why) | Outcome::Skipped(why) => say!("  left as it is: {why}"),
            Outcome::Recover { in_dir, recovery, warnings, losses } => {
                plan(args, *in_dir, recovery);
                for warning in warnings {
                    say!("{}", style::wrong(&format!("  warning: {warning}")));
                }
                for loss in losses {
                    say!("{}", style::wrong(&format!("  loss: {loss}")));
                }
            }
        }
    }
    let any = decisions.iter().any(|d| matches!(d.outcome, Outcome::Recover { .. }));
    if decisions.iter().any(Decision::removes_members) {
        say!("{}", style::wrong(NEVER_AGAIN));
    }
    for Done { dir, repaired } in done {
        let Some(undo_dir) = &repaired.undo_dir else { continue };
        let files = repaired.copied.len();
        let copies = undo_dir.display();
        say!("{}: done; {files} files were copied to {copies} first", dir.display());
        say!("As long as no node was started, this restores them:\n  {}", undo::command(dir, undo_dir));
    }
    let skipped: Vec<u64> = decisions.iter().filter(|d| d.is_skipped()).map(|d| d.group).collect();
    if !skipped.is_empty() {
        let warning = format!("these groups are skipped, and may have no quorum: {skipped:?}");
        say!("{}", style::wrong(&warning));
    }
    match (args.voters.is_empty(), any) {
        (true, _) => say!("nothing was changed; name the survivors with --voters"),
        (false, true) if done.is_empty() && decisions.iter().any(Decision::loses_data) => {
            say!("nothing was changed; add --yes --accept-loss to apply");
        }
        (false, true) if done.is_empty() => say!("nothing was changed; add --yes to apply"),
        (false, false) if !skipped.is_empty() => say!("nothing was changed"),
        (false, false) => say!("nothing was changed: there is nothing to recover"),
        _ => {}
    }
}

fn node(replica: &Replica) -> String {
    replica.node.map_or_else(|| "no node".to_owned(), |id| format!("node {id}"))
}

fn line(args: &Args, dir: usize, replica: &Replica) -> String {
    let state = &replica.state;
    let (last_term, last) = replica.replicated_progress();
    let mut line = format!(
        "  {}, {}: last entry {last} of term {last_term}, commit {}, applied {}, term {}, voters {:?}",
        node(replica),
        args.path(dir),
        state.commit,
        state.applied,
        state.term,
        state.conf_state.voters
    );
    let conf = &state.conf_state;
    for (name, ids) in [("outgoing voters", &conf.voters_outgoing), ("learners", &conf.learners)] {
        if !ids.is_empty() {
            line += &format!(", {name} {ids:?}");
        }
    }
    if replica.progress() != (last_term, last) {
        line += "; an unfinished recovery follows that entry";
    }
    if !replica.changes.is_empty() {
        line += &format!(
            "; configuration changes at {:?}, after which the voters are {:?}",
            replica.changes, replica.members.voters
        );
    }
    line
}

fn plan(args: &Args, dir: usize, recovery: &Recovery) {
    let forced = recovery.forced();
    let uncertain = recovery.uncertain();
    say!(
        "  recovery in {}: voters {:?} become {:?}, learners {:?} become {:?}",
        args.path(dir),
        forced.before.voters,
        forced.after.voters,
        forced.before.learners,
        forced.after.learners
    );
    say!(
        "  {} configuration changes of term {} are appended, and everything up to entry {} is committed",
        recovery.entries().len(),
        recovery.term(),
        forced.index
    );
    if uncertain.is_empty() {
        say!("  all entries of this replica are known to be committed");
    } else {
        say!(
            "  entries {} to {} are kept: they may have been acknowledged or not",
            uncertain.start(),
            uncertain.end()
        );
    }
}

pub(super) fn document(args: &Args, decisions: &[Decision<'_>], done: &[Done]) -> Value {
    let undo_dir = |done: &Done| done.repaired.undo_dir.as_ref().map(|dir| dir.display().to_string());
    json!({
        "done": !done.is_empty(),
        "groups": decisions.iter().map(|decision| group(args, decision)).collect::<Vec<_>>(),
        "written": done.iter().map(|done| json!({
            "dir": done.dir.display().to_string(),
            "undo_dir": undo_dir(done),
            "copied": done.repaired.copied,
        })).collect::<Vec<_>>(),
    })
}

fn group(args: &Args, decision: &Decision<'_>) -> Value {
    let best = decision.replicas.get(decision.best);
    let (recovery, left) = match &decision.outcome {
        Outcome::Compared => (Value::Null, None),
        Outcome::Left(why) | Outcome::Skipped(why) => (Value::Null, Some(why)),
        Outcome::Recover { in_dir, recovery, warnings, losses } => {
            let forced = recovery.forced();
            let uncertain = recovery.uncertain();
            let uncertain = (!uncertain.is_empty())
                .then(|| json!({ "first": uncertain.start(), "last": uncertain.end() }));
            let plan = json!({
                "dir": args.path(*in_dir),
                "node": recovery.node(),
                "term": recovery.term(),
                "first": recovery.replica().state.last_index.saturating_add(1),
                "last": forced.index,
                "voters_before": forced.before.voters,
                "voters": forced.after.voters,
                "learners": forced.after.learners,
                "uncertain": uncertain,
                "warnings": warnings,
                "losses": losses,
            });
            (plan, None)
        }
    };
    json!({
        "group": decision.group,
        "replicas": decision.replicas.iter().map(|found| replica(args, found.dir, found.replica)).collect::<Vec<_>>(),
        "most_advanced": best.map(|best| args.path(best.dir)),
        "left": left,
        "recovery": recovery,
    })
}

fn replica(args: &Args, dir: usize, replica: &Replica) -> Value {
    let state = &replica.state;
    json!({
        "dir": args.path(dir),
        "node": replica.node,
        "first": state.first_index,
        "last": state.last_index,
        "last_term": state.last_term,
        "commit": state.commit,
        "applied": state.applied,
        "term": state.term,
        "vote": state.vote,
        "voters": state.conf_state.voters,
        "voters_outgoing": state.conf_state.voters_outgoing,
        "learners": state.conf_state.learners,
        "changes": replica.changes,
        "voters_at_the_end": replica.members.voters,
    })
}
