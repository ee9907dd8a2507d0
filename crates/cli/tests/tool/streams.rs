//! The CLI shows streams by name and offset, and their names stay text.

use std::path::Path;

use seawall::streams::Streams;
use seawall_test_support::golden;
use serde_json::{Value, json};

use crate::tool_support::{seawall, text};

const NAME: &str = "<script>\u{1b}[2J\n\"x";

#[test]
fn streams_are_shown_by_name_and_offset() {
    let dir = tempfile::tempdir().unwrap();
    let out = tempfile::tempdir().unwrap();
    let streams = Streams::open(dir.path()).unwrap();
    let stream = streams.stream(NAME).unwrap();
    let mut batch = streams.batch();
    batch.append(&stream, "one", 1);
    batch.append(&stream, "many", 500);
    batch.set_position(&stream, NAME, 1);
    streams.commit(&batch).unwrap();
    streams.log().create_group(7, None).unwrap().append(&["plain"]).unwrap().1.wait().unwrap();
    streams.log().close().unwrap();
    let dir = dir.path().to_str().unwrap();
    let escaped = r#""<script>\u{1b}[2J\n\"x""#;

    let groups = text(&seawall(&["groups", dir]));
    assert!(groups.contains("0..501") && groups.contains(&format!("consumer {escaped} at 1")), "{groups}");
    assert_eq!(groups.lines().count(), 5, "two headings, a group, a stream and its consumer: {groups}");
    let dump = text(&seawall(&["dump", dir]));
    assert!(dump.contains(&format!("stream {escaped}, offsets 1..501, 4 bytes: many")), "{dump}");
    assert!(dump.contains("group 7: entry 0, term 0"), "{dump}");
    assert!(!groups.contains('\u{1b}') && !dump.contains('\u{1b}'));
    let tail = text(&seawall(&["tail", dir, "--from", "0", "--count", &dump.lines().count().to_string()]));
    assert_eq!(tail, dump);

    let document: Value = serde_json::from_slice(&seawall(&["groups", dir, "--json"]).stdout).unwrap();
    let expected = json!({
        "name": NAME, "id": stream.id().to_string(), "first_offset": 0, "end_offset": 501,
        "consumers": [{ "name": NAME, "offset": 1 }],
    });
    assert_eq!(document["groups"][0]["stream"], expected);

    let page = out.path().join("report.html");
    assert!(seawall(&["report", dir, "--html", page.to_str().unwrap()]).status.success());
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("&lt;script&gt;") && !page.contains("<script>") && page.contains("0..501"));
}

#[test]
fn dump_and_tail_select_a_stream_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let streams = Streams::open(dir.path()).unwrap();
    for name in ["orders/0", "7", "99"] {
        streams.stream(name).unwrap().append(format!("for {name}")).unwrap();
    }
    streams.log().create_group(7, None).unwrap().append(&["plain 7"]).unwrap().1.wait().unwrap();
    streams.log().close().unwrap();
    let dir = dir.path().to_str().unwrap();
    let payloads = |args: &[&str]| {
        let output = text(&seawall(args));
        output.lines().filter_map(|line| Some(line.split_once("bytes: ")?.1.to_owned())).collect::<Vec<_>>()
    };
    let last = |args: &[&str]| payloads(args).pop().unwrap();

    assert_eq!(last(&["dump", dir, "--stream", "orders/0"]), "for orders/0");
    assert_eq!(last(&["tail", dir, "--from", "0", "--count", "2", "--stream", "99"]), "for 99");
    assert_eq!(last(&["dump", dir, "--stream", "7"]), "plain 7");
    let missing = seawall(&["dump", dir, "--stream", "orders/1"]);
    assert_eq!(missing.status.code(), Some(2));
    assert!(text(&missing).contains("no stream \"orders/1\""), "{}", text(&missing));
}

#[test]
fn every_command_reports_a_tombstone() {
    let copy = tempfile::tempdir().unwrap();
    let tagged = "../../tests/golden/v2-streams-tagged";
    golden::put(copy.path(), &golden::files_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join(tagged)));
    let dir = copy.path().to_str().unwrap();
    for command in [&["verify"][..], &["dump"], &["repair"], &["repair", "--cut"]] {
        let output = seawall(&[command, &[dir]].concat());
        let said = text(&output);
        assert!(
            said.contains("a tombstone for an entry") && said.contains("stream 1 [1..=1]"),
            "{command:?}: {said}"
        );
        assert!(!output.status.success() && !said.contains("refused"), "{command:?}: {said}");
    }
    let count = text(&seawall(&["dump", dir])).lines().count().to_string();
    let first = seawall::LogView::open(dir).unwrap().segments()[0].first_lsn().to_string();
    let tail = seawall(&["tail", dir, "--from", &first, "--count", &count]);
    assert!(text(&tail).contains("a tombstone for an entry"));
    let page = copy.path().join("report.html");
    assert!(!seawall(&["report", dir, "--html", page.to_str().unwrap()]).status.success());
    assert!(std::fs::read_to_string(page).unwrap().contains("It affects live data of group 1."));
    assert!(seawall(&["repair", dir, "--yes", "--accept-loss"]).status.success());
    assert!(seawall(&["verify", dir]).status.success());
}
