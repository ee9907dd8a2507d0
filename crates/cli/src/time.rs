//! Formats and parses times and durations.

use std::collections::BTreeSet;

use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{self, AmbiguousOffset, Offset, TimeZone};
use jiff::{Span, SpanRelativeTo, Timestamp};

/// Formats seconds since 1970 as a date and time in UTC.
pub(crate) fn utc(seconds: u64) -> String {
    match i64::try_from(seconds).ok().and_then(|seconds| Timestamp::from_second(seconds).ok()) {
        Some(time) => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        None => format!("@{seconds}"),
    }
}

/// The forms in which `date`, git and systemd print a time, and dates with a 12-hour clock, without
/// the zone and the commas.
const FORMATS: [&str; 14] = [
    "%Y-%m-%d %I:%M:%S%.f %p",
    "%Y-%m-%d %I:%M %p",
    "%a %Y-%m-%d %I:%M:%S%.f %p",
    "%d %b %Y %I:%M:%S %p",
    "%d %b %Y %I:%M %p",
    "%a %b %d %H:%M:%S %Y",
    "%a %b %d %I:%M:%S %p %Y",
    "%a %d %b %H:%M:%S %Y",
    "%a %d %b %Y %H:%M:%S",
    "%a %d %b %Y %I:%M:%S %p",
    "%a %d %b %Y %H:%M",
    "%a %Y-%m-%d %H:%M:%S%.f",
    "%d %b %Y %H:%M:%S",
    "%d %b %Y %H:%M",
];

/// The abbreviations that RFC 2822 defines for its format. Its parser reads any other as UTC.
const MAIL_ZONES: [&str; 8] = ["EST", "EDT", "CST", "CDT", "MST", "MDT", "PST", "PDT"];

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TimeError {
    Unreadable,
    /// A time relative to now, where several machines must agree.
    Relative,
    UnknownZone(String),
    /// The zone's name and the offsets that it can mean at that time.
    AmbiguousZone(String, BTreeSet<Offset>),
}

impl std::fmt::Display for TimeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            TimeError::Unreadable => f.write_str(
                "give a time in UTC (\"2026-12-21 03:00:00\"), with an offset (2026-12-21T04:00:00+01:00), in \
                 seconds since 1970 (@1797822000), or relative to now (\"10 minutes ago\")",
            ),
            TimeError::Relative => f.write_str("give a date and time, because now differs between the machines"),
            TimeError::UnknownZone(zone) => {
                write!(f, "{zone} is not a time zone that has this date and time: give an offset such as +01:00")
            }
            TimeError::AmbiguousZone(zone, offsets) => {
                let offsets: Vec<String> = offsets.iter().map(Offset::to_string).collect();
                write!(f, "the time zone {zone} can mean {} at that time: give the offset", offsets.join(" or "))
            }
        }
    }
}

impl std::error::Error for TimeError {}

/// Parses a time into seconds since 1970, rounding down. A time without a zone is in UTC.
pub(crate) fn parse(text: &str) -> Result<u64, TimeError> {
    let time = instant(text, &Timestamp::now().to_zoned_datetime(TimeZone::system()))?;
    u32::try_from(time.as_second()).map(u64::from).map_err(|_| TimeError::Unreadable)
}

/// Like [`parse`], for a time that must mean the same on every machine.
#[cfg_attr(not(any(feature = "raft-protobuf", feature = "raft-prost")), allow(dead_code))]
pub(crate) fn parse_absolute(text: &str) -> Result<u64, TimeError> {
    if text.to_uppercase().contains(" AGO") {
        return Err(TimeError::Relative);
    }
    parse(text)
}

/// `now` is in this machine's zone, which decides the meaning of its own abbreviations.
fn instant(text: &str, now: &jiff::ZonedDateTime) -> Result<Timestamp, TimeError> {
    let text = text.trim().trim_matches(['"', '\'']).to_uppercase();
    let mut words: Vec<&str> = text.split_whitespace().map(|word| word.trim_end_matches(',')).collect();
    if let Some(time) = since_1970(&words) {
        return Ok(time);
    }
    if words.last() == Some(&"AGO") {
        let span: Span = words.join(" ").to_lowercase().parse().map_err(|_| TimeError::Unreadable)?;
        let then = now.with_time_zone(TimeZone::UTC).checked_add(span);
        return then.map(|then| then.timestamp()).map_err(|_| TimeError::Unreadable);
    }
    if words.iter().any(|word| word.starts_with(['+', '-']) || MAIL_ZONES.contains(word))
        && let Ok(time) = jiff::fmt::rfc2822::parse(&text)
    {
        return Ok(time.timestamp());
    }
    // The zone follows the time of day. Go gives both an offset and a name, and the offset counts.
    let after_time = words.iter().position(|word| word.contains(':')).map_or(1, |at| at + 1);
    let is_zone =
        |word: &&str| !word.starts_with(|c: char| c.is_ascii_digit()) && !["AM", "PM"].contains(word);
    let (zones, rest): (Vec<&str>, Vec<&str>) =
        words.split_off(after_time.min(words.len())).into_iter().partition(is_zone);
    words.extend(rest);
    let (civil, attached) = civil_time(&words.join(" ")).ok_or(TimeError::Unreadable)?;
    let offset = match (attached, zones.as_slice()) {
        (None, []) => Offset::UTC,
        (Some(Zone::Offset(offset)), []) => offset,
        (Some(Zone::Named(name)), []) => offset_of(&name, civil, now.time_zone())?,
        (None, [zone]) => offset_of(zone, civil, now.time_zone())?,
        (None, [offset, _]) if offset.starts_with(['+', '-']) => offset_of(offset, civil, now.time_zone())?,
        _ => return Err(TimeError::Unreadable),
    };
    offset.to_timestamp(civil).map_err(|_| TimeError::Unreadable)
}

/// Reads `@1797822000`, the bare number that `--json` prints, and git's raw form, whose offset does
/// not change the instant.
fn since_1970(words: &[&str]) -> Option<Timestamp> {
    let number = match words {
        [number] => number,
        [number, offset] if offset.starts_with(['+', '-']) => number,
        _ => return None,
    };
    // Eight digits are a date, and thirteen are milliseconds.
    let digits = number.split('.').next().unwrap_or_default();
    let is_bare = (9..=10).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    let seconds = number.strip_prefix('@').or(is_bare.then_some(number))?;
    Timestamp::from_duration(format!("{seconds}s").parse().ok()?).ok()
}

/// A zone that is attached to the time of day.
enum Zone {
    Offset(Offset),
    Named(String),
}

fn civil_time(text: &str) -> Option<(DateTime, Option<Zone>)> {
    if let Some(civil) = FORMATS.iter().find_map(|format| DateTime::strptime(format, text).ok()) {
        return Some((civil, None));
    }
    let (text, suffix) = text.strip_suffix("UTC").map_or((text, None), |text| (text, Some(Offset::UTC)));
    let pieces = Pieces::parse(text).ok()?;
    let name = pieces
        .time_zone_annotation()
        .map(|_| text.rsplit('[').next().unwrap_or_default().trim_end_matches(']'));
    let offset = pieces.to_numeric_offset().or(suffix);
    let zone = offset.map(Zone::Offset).or(name.map(|name| Zone::Named(name.to_owned())));
    Some((pieces.date().to_datetime(pieces.time().unwrap_or_default()), zone))
}

/// The offset that `zone` means at the local time `civil`. It is a number, a name such as
/// `Europe/Paris`, or an abbreviation that either `local` uses or all zones agree on.
fn offset_of(zone: &str, civil: DateTime, local: &TimeZone) -> Result<Offset, TimeError> {
    let candidates = |tz: &TimeZone| match tz.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![offset],
        AmbiguousOffset::Fold { before, after } => vec![before, after],
        AmbiguousOffset::Gap { .. } => Vec::new(),
    };
    let abbreviated = |tz: &TimeZone| {
        let is_named = |time| tz.to_offset_info(time).abbreviation().eq_ignore_ascii_case(zone);
        let offsets =
            candidates(tz).into_iter().filter(|offset| offset.to_timestamp(civil).is_ok_and(is_named));
        offsets.collect::<BTreeSet<Offset>>()
    };
    let offsets = if ["UTC", "UT", "GMT", "Z"].contains(&zone) {
        BTreeSet::from([Offset::UTC])
    } else if zone.starts_with(['+', '-']) {
        let text = format!("2000-01-01T00:00{zone}");
        Pieces::parse(&text).ok().and_then(|pieces| pieces.to_numeric_offset()).into_iter().collect()
    } else if zone.contains('/') {
        TimeZone::get(zone).iter().flat_map(candidates).collect()
    } else if abbreviated(local).is_empty() {
        let zones = tz::db().available().filter_map(|name| TimeZone::get(name.as_str()).ok());
        zones.flat_map(|tz| abbreviated(&tz)).collect()
    } else {
        abbreviated(local)
    };
    match offsets.first() {
        None => Err(TimeError::UnknownZone(zone.to_owned())),
        Some(offset) if offsets.len() == 1 => Ok(*offset),
        Some(_) => Err(TimeError::AmbiguousZone(zone.to_owned(), offsets)),
    }
}

/// Parses a duration such as `90s`, `10m` or `2 days` into seconds. A bare number is in seconds.
pub(crate) fn parse_duration(text: &str) -> Result<u64, String> {
    let of_span = || {
        let duration = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        u64::try_from(duration.as_secs()).ok()
    };
    text.parse().ok().or_else(of_span).ok_or_else(|| "give a duration such as 90s, 10m, 2h or 1d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_follow_the_calendar() {
        for (seconds, expected) in [
            (0, "1970-01-01 00:00:00 UTC"),
            (951_782_399, "2000-02-28 23:59:59 UTC"),
            (951_782_400, "2000-02-29 00:00:00 UTC"),
            (4_107_542_400, "2100-03-01 00:00:00 UTC"),
        ] {
            assert_eq!(utc(seconds), expected);
            assert_eq!(parse(expected), Ok(seconds));
        }
    }

    #[test]
    fn pasted_times_are_understood() {
        for text in [
            "2026-12-26 01:55:15",
            " 2026-12-26 01:55:15 UTC ",
            "2026-12-26T01:55:15Z",
            "2026-12-26t01:55:15z",
            "2026-12-26T01:55:15+00:00",
            "2026-12-26T02:55:15+01:00",
            "2026-12-26T02:55:15+0100",
            "2026-12-26T02:55:15,999999999+01:00",
            "2026-12-26 01:55:15.75",
            "2026-12-26 01:55:15 AM",
            "2026-12-25 08:55:15 PM -05:00",
            "26 Dec 2026 12:55:15 am -01:00",
            "2026-12-25 20:55:15-05",
            "2026-12-26 02:55:15 +0100",
            "2026-12-26 02:55:15.5 +0100 CET",
            "Sat, 26 Dec 2026 02:55:15 +0100",
            "Sat Dec 26 01:55:15 UTC 2026",
            "@1798250115",
            "@1798250115.9",
        ] {
            assert_eq!(parse(text), Ok(1_798_250_115), "{text}");
        }
        assert_eq!(parse("2024-12-31 23:59"), Ok(1_735_689_540));
        assert_eq!(parse("2024-12-31"), Ok(1_735_603_200));
        let now = Timestamp::from_second(1_000_000).unwrap().to_zoned_datetime(TimeZone::UTC);
        for (text, ago) in [("10 minutes ago", 600), ("1h 30m ago", 5400), ("2 Days AGO", 172_800)] {
            assert_eq!(instant(text, &now).unwrap().as_second(), 1_000_000 - ago, "{text}");
        }
    }

    fn in_zone(local: &str, text: &str) -> Result<i64, TimeError> {
        instant(text, &Timestamp::UNIX_EPOCH.in_tz(local).unwrap()).map(Timestamp::as_second)
    }

    #[test]
    fn zones_are_understood_as_common_tools_print_them() {
        for text in [
            "Sat, 03 Oct 2026 15:55:15 CEST",
            "Sat, 03 Oct 2026 14:55:15 BST",
            "Sat, 03 Oct 2026 22:55:15 JST",
            "Sat, 03 Oct 2026 08:55:15 CDT",
            "3 Oct 2026 13:55:15 GMT",
            "Sat Oct  3 15:55:15 CEST 2026",
            "Sat Oct  3 03:55:15 PM CEST 2026",
            "Sat 03 Oct 2026 03:55:15 PM CEST",
            "Sat  3 Oct 17:55:15 +04 2026",
            "Sat Oct 3 15:55:15 2026 +0200",
            "Sat 2026-10-03 15:55:15 CEST",
            "Sat 2026-10-03 13:55:15.123456 UTC",
            "2026-10-03 15:55:15 Europe/Berlin",
            "2026-10-03T15:55:15[Europe/Paris]",
            "2026-10-03T13:55:15UTC",
            "2026-10-03 19:25:15 +05:30",
            "1791035715",
            "1791035715 +0200",
        ] {
            for text in [text.to_owned(), text.to_lowercase(), text.to_uppercase()] {
                assert_eq!(in_zone("UTC", &text), Ok(1_791_035_715), "{text}");
            }
        }
        assert_eq!(in_zone("Asia/Shanghai", "Sat Oct  3 21:55:15 CST 2026"), Ok(1_791_035_715));
    }

    #[test]
    fn other_zones_are_refused_by_name() {
        for (text, said) in [
            ("Sat Oct  3 15:55:15 CST 2026", "CST can mean -06 or +08"),
            ("Sat, 03 Oct 2026 15:55:15 XYZ", "XYZ is not a time zone"),
            ("2026-12-03 15:55:15 CEST", "CEST is not a time zone that has this date"),
            ("2026-10-25 02:30:00 Europe/Berlin", "can mean +01 or +02"),
            ("2026-03-29 02:30:00 Europe/Berlin", "EUROPE/BERLIN is not"),
        ] {
            let refused = in_zone("UTC", text).unwrap_err().to_string();
            assert!(refused.contains(said), "{text}: {refused}");
        }
    }

    #[test]
    fn ambiguous_and_impossible_times_are_refused() {
        for wrong in [
            "",
            "yesterday",
            "10 minutes",
            "2024-02-30",
            "2024-12-31 24:00",
            "2024-12-31 14:00:00 AM",
            "1969-12-31",
            "2024-12-31T23:59:59Z CET",
            "Fri Oct 3 15:55:15 2026",
            "Oct 03 15:55:15",
            "1791035715000",
            "03/10/2026 15:55",
            "@-5",
            "99999999999999999999-1-1",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(["90", "10m", "2 days"].map(parse_duration), [Ok(90), Ok(600), Ok(172_800)]);
        assert!(parse_duration("soon").is_err() && parse_duration("5m ago").is_err());
    }
}
