//! The HTML status page.

use seawall_replica::{MemberStatus, Status};

const STYLE: &str = "body { font: 16px/1.5 system-ui, sans-serif; max-width: 50rem; margin: 3rem auto; padding: 0 1rem }
table { border-collapse: collapse; width: 100% } th, td { text-align: left; padding: .4rem .8rem; border-bottom: 1px solid #ccc }
.bad { color: #b00020 } :root { color-scheme: light dark }";

/// Escapes text for HTML.
fn text(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Renders a page that reloads itself every second.
pub(crate) fn of(status: &Status) -> String {
    let leader = match (status.leader, &status.why_no_leader) {
        (Some(leader), _) => format!("Member {leader} leads, for {} s.", status.since.as_secs()),
        (None, why) => {
            let why = text(why.as_deref().unwrap_or_default());
            format!("<span class=bad>Nobody leads, for {} s: {why}.</span>", status.since.as_secs())
        }
    };
    let members: String = status.members.iter().map(|member| row(member, status.leader)).collect();
    let troubles: String = status.troubles.iter().map(|trouble| format!("<li>{}", text(trouble))).collect();
    format!(
        "<!doctype html><html lang=en><meta charset=utf-8><meta http-equiv=refresh content=1>\
         <title>Jobs, member {id}</title><style>{STYLE}</style>
<h1>Jobs, as member {id} sees them</h1>
<p>{leader} {entries} commands so far; {uncommitted} not committed, {unapplied} not applied here.
<table><tr><th>Member<th>Address<th>Role<th>State{members}</table>
<ul>{troubles}</ul></html>",
        id = status.id,
        entries = status.node.last,
        uncommitted = status.uncommitted,
        unapplied = status.unapplied,
    )
}

fn row(member: &MemberStatus, leader: Option<u64>) -> String {
    let role = match member.votes {
        _ if leader == Some(member.id) => "leader",
        true => "voter",
        false => "learner",
    };
    let state = match (&member.trouble, member.lacks) {
        (Some(trouble), _) => format!("<span class=bad>{}</span>", text(trouble)),
        (None, Some(0)) => "up to date".to_owned(),
        (None, Some(lacks)) => format!("lacks {lacks} commands"),
        (None, None) => "known only to the leader".to_owned(),
    };
    let address = text(member.address.as_deref().unwrap_or("not known"));
    format!("<tr><td>{}<td>{address}<td>{role}<td>{state}", member.id)
}
